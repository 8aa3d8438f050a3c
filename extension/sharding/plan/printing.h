// The SQL text of a fragment. Its values are added to the shipment's parameters.
#pragma once

#include "extension/sharding/plan/shipping.h"

namespace pgquorum::sharding {

// The text of a query whose tables are named as their chunks, or by schema if they are ordinary.
char* PrintQuery(Query* query, Shipment& shipment);
// The text of an expression, or of a list of conditions, on the columns of one table.
char* PrintExpression(void* expression, Oid relation, Shipment& shipment);
// An empty one for a dropped column.
List* ColumnNames(Oid relation);
// Makes the entry print as this unqualified name.
void NameEntry(RangeTblEntry* entry, char* name, List* columns);

}  // namespace pgquorum::sharding
