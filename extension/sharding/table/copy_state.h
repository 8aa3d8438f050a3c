// COPY tells an access method neither when it begins nor, before its triggers, when it ends.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

// For each insert, whether or not a COPY makes it.
void NoteCopiedRows(Relation table);
// Before a trigger runs: sends the rows of a COPY that has ended, because they can still fail.
void FlushEndedCopy();

}  // namespace pgquorum::sharding
