// Two servers search alike if both have a configuration as PostgreSQL ships it, with its stop
// words.
#pragma once

#include "extension/sharding/nodes.h"
#include "sharding/group_set.h"

namespace pgquorum::sharding {

// Whether this server has it so, and the groups will check their own.
bool GroupsHaveConfiguration(Oid configuration);
// At a group: that check, for each one that the queries name.
void RequireOriginalConfigurations(const char* sql, List* queries);
// Release 0.2.0 lacks the check. Raises if the plan was made before such a group was known.
void CheckConfigurationsOfOldGroups(const char* sql, GroupSet groups);

}  // namespace pgquorum::sharding
