// Logical replication slots and their files in pg_logical, as failover slots need them.
#pragma once

#include <set>
#include <string>

#include "base/status.h"
#include "cluster/policy/failover_slots.h"

namespace pgquorum::consensus {

bool WalIsLogical();
int FreeSlots();

// The persistent, valid logical slots among `names`, without what they keep in files.
slots::SlotStates ReadLogicalSlots(const std::set<std::string>& names);

// The LSN of the oldest rewrite mapping file at or after `from`; zero if there is none.
Result<failover::Lsn> OldestMapping(failover::Lsn from);

// Fills in `snapshot` and `oldest_mapping`.
Status ReadSlotFiles(slots::SlotState& state);

// Creates the slot with this state, durably and with its snapshot file, also during recovery.
Status CreateLogicalSlot(const std::string& name, const slots::SlotState& state);

// What the holder slot retains now.
slots::Horizon HeldHorizon();

// Creates, moves or drops the holder slot.
Status Hold(const slots::Horizon& horizon);

}  // namespace pgquorum::consensus
