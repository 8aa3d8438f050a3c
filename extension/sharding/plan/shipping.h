// What a group may evaluate: built-in immutable functions on built-in types, and what
// group_objects.h adds. Constants, and stable expressions without columns, are evaluated here and
// sent as parameters, so a fragment's text holds no value.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

class KeyUses;

// Of the query level that is shipped. With `relation`, columns of its other tables are values too.
struct Shipment {
  Index relation = 0;
  List* parameters = NIL;     // the expressions of $1, $2, …
  bool has_settings = false;  // the server has the session's, as a standby does and no group
  const List* initplan_results = NIL;  // the ids of the PARAM_EXEC that run a subquery when read
  KeyUses* key_uses = nullptr;
  Bitmapset* guarded = nullptr;  // the numbers of the parameters that Guarded() has changed
  List* scan_keys = NIL;         // and of the computed ones that an index scan could search for

  // For a Query, or an expression of one.
  bool Accepts(void* node) const;
  // The same. Unless `sorted`, also a bare column or value of a type that a group merely stores.
  bool AcceptsOutput(void* expression, bool sorted = false) const;
  // Whether the coordinator can evaluate it before the fragment runs.
  bool IsValue(void* expression, int depth = 0) const;
};

// Whether it becomes a parameter if it is a value. `conditional`: some rows do not reach it.
bool IsWorthHoisting(Node* node, bool conditional);

}  // namespace pgquorum::sharding
