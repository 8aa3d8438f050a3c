// The groups' part of an exported snapshot. Each exports its own, and a file beside PostgreSQL's
// lists their names.
#pragma once

#include "extension/sharding/catalog.h"

namespace pgquorum::sharding {

void ExportAtGroups(const char* name, int number, GroupSet groups);
// Returns the groups that now have it as kTransactionSnapshot; nothing if it has no such part.
std::optional<GroupSet> ImportAtGroups(const char* name);
// At the end of the transaction. Does not raise.
void RemoveExports();

}  // namespace pgquorum::sharding
