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

// The text of a query whose tables are named as their chunks, or by schema if they are ordinary.
char* PrintQuery(Query* query, Shipment& shipment);
// The text of an expression on the columns of one table.
char* PrintExpression(void* expression, Oid relation, Shipment& shipment);
// An empty one for a dropped column.
List* ColumnNames(Oid relation);
// Makes the entry print as this unqualified name.
void NameEntry(RangeTblEntry* entry, char* name, List* columns);

}  // namespace pgquorum::sharding
