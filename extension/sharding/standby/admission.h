// A group's side of the catalog version (sharding/catalog_version.h).
#pragma once

#include "extension/sharding/protocol.h"

namespace pgquorum::sharding {

// For the rest of the transaction. Raises kOutdatedStandby.
void AdmitStandby(uint64 version);
// After any commit. Does not raise.
void NoteCommitOfStandby();

}  // namespace pgquorum::sharding
