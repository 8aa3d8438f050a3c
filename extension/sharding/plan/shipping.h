// What a group may evaluate: built-in immutable functions on built-in types, and what
// group_objects.h adds. Constants, and stable expressions without columns, are evaluated here and
// sent as parameters, so a fragment's text holds no value.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

// Of the query level that is shipped. With `relation`, columns of its other tables are values too.
struct Shipment {
  Index relation = 0;
  List* parameters = NIL;     // the expressions of $1, $2, …
  bool has_settings = false;  // the server has the session's, as a standby does and no group

  // For a Query, or an expression of one.
  bool Accepts(void* node) const;
  // The same, and also a bare column or value of a type that a group merely stores.
  bool AcceptsOutput(void* expression) const;
  // Whether the coordinator can evaluate it before the fragment runs.
  bool IsValue(void* expression, int depth = 0) const;
  // A copy for printing.
  Node* Parameterize(void* node);
};

Expr* NullUnless(Expr* condition, Expr* value);
// Tests without columns. If one fails, no row meets `conditions`.
List* GuardsOf(const List* conditions);
// A value that can fail is computed only if all `guards` hold.
Node* Guarded(Node* value, List* guards);

}  // namespace pgquorum::sharding
