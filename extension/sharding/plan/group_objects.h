// What the groups have besides PostgreSQL's built-in objects. The tables' definitions record it
// (sql/sharding/definitions.sql), so the planner asks no group.
#pragma once

#include "extension/sharding/nodes.h"
#include "sharding/group_set.h"

namespace pgquorum::sharding {

bool GroupsHaveIndex(Oid index);
// Whether it belongs to an extension that all groups have, in this version and schema.
bool GroupsHaveObject(Oid catalog, Oid object);
// Whether the text search configuration is as initdb made it.
bool GroupsHaveConfiguration(Oid configuration);
// At a group: raises unless the same holds there for each one that the queries name.
void RequireOriginalConfigurations(const char* sql, List* queries);
// At the coordinator: the same for those groups that run release 0.2.0.
void CheckConfigurationsOfOldGroups(const char* sql, GroupSet groups);

}  // namespace pgquorum::sharding
