// PostgreSQL prints a join with USING by its column names, whatever its condition has become.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

// Whether the joins of this level print rightly after SpellOutJoins().
bool JoinsArePrintable(Query* query);
// Turns USING into ON if the names would mean another condition at a group. Only for printing.
void SpellOutJoins(Query* query);

}  // namespace pgquorum::sharding
