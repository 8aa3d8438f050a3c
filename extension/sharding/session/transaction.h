// Commits the session's transaction at its groups.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

// Returns when no failover can repeat a value that a sequence has given.
void SecureSequences();

// Before the write gate. True: the groups have prepared, and the local commit decides.
bool PrepareParticipants(XactEvent event);
// After the write gate, at the last moment before the local commit.
void CommitSoleWriter();
// Does not raise.
void EndParticipants(bool committed);

}  // namespace pgquorum::sharding
