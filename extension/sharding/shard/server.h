// A group's or standby's side of protocol.h.
#pragma once

#include "extension/sharding/protocol.h"

namespace pgquorum::sharding {

bytea* ServeRequest(const bytea* request);
bool IsServingRequest();

// Raises 57P03 unless this node is a primary with a lease: a deposed one has stale rows.
void RequireServingPrimary();

// Ends the cursors and snapshots. After an abort, PostgreSQL frees what they held.
void EndServedTransaction(bool commits);

}  // namespace pgquorum::sharding
