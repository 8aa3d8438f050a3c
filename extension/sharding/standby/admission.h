// A group's side of the catalog version (sharding/catalog_version.h).
#pragma once

#include "extension/sharding/protocol.h"

namespace pgquorum::sharding {

// For the rest of the transaction. Raises kOutdatedStandby.
void AdmitStandby(int timeout_ms, uint64 version);
// Before any commit. A standby's must not overtake one that its client has seen at another group.
void OrderCommitOfStandby();
// After any commit. Does not raise.
void NoteCommitOfStandby();

}  // namespace pgquorum::sharding
