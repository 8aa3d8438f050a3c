// What the groups have besides PostgreSQL's built-in objects. The tables' definitions record it
// (sql/sharding/definitions.sql), so the planner asks no group.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

bool GroupsHaveIndex(Oid index);
// Whether it belongs to an extension that all groups have, in this version and schema.
bool GroupsHaveObject(Oid catalog, Oid object);

}  // namespace pgquorum::sharding
