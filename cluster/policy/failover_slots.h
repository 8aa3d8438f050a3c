// Replication slots that follow the primary (docs/design/0037-failover-slots.md): what the
// Raft log records of a slot, what every node retains for it, and who can restore it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "cluster/failover/ids.h"
#include "cluster/failover/records.h"

namespace pgquorum::slots {

// The slot on every node that retains WAL, catalog rows and mapping files for the recorded states.
inline constexpr char kHolderSlot[] = "pgquorum__logical";
// The same for the WAL of physical slots, which need no wal_level = logical.
inline constexpr char kPhysicalHolderSlot[] = "pgquorum__physical";

// A state with a larger snapshot is not recorded; the slot's previous state stays in force.
inline constexpr std::size_t kMaxSnapshotBytes = std::size_t{128} << 10;

struct SlotState {
  uint32_t database = 0;
  std::string plugin;
  bool two_phase = false;
  failover::Lsn two_phase_at;
  uint32_t catalog_xmin = 0;
  failover::Lsn restart;
  failover::Lsn confirmed;
  // The oldest file of pg_logical/mappings from `restart` on; zero if there is none.
  failover::Lsn oldest_mapping;
  // The file of pg_logical/snapshots for `restart`; empty if there is none. Without it, decoding
  // skips the transactions that were running at `restart`.
  std::string snapshot;
  // The timeline and the epoch generation of the primary that recorded the state.
  failover::Timeline timeline;
  uint64_t generation = 0;

  bool operator==(const SlotState&) const = default;
};

using SlotStates = std::map<std::string, SlotState>;

// By name, the start of the oldest WAL segment that the slot retains; zero if it retains none yet.
using PhysicalSlots = std::map<std::string, failover::Lsn>;

// The names in a value of pgquorum.failover_slots.
std::set<std::string> ParseSlotNames(std::string_view list);

// Leaves out records that this release cannot read.
SlotStates RecordedSlots(const failover::RecordStore& records);
PhysicalSlots RecordedPhysicalSlots(const failover::RecordStore& records);

// The next write that brings the records closer to `target` and `physical`; none once they match.
// After every write each slot has its old or its new state, whole.
std::optional<failover::PutRecord> NextWrite(const failover::RecordStore& records,
                                             const SlotStates& target,
                                             const PhysicalSlots& physical = {});

// From where on a node that has the WAL from `floor` to `end` retains it for these slots; zero if
// they need none.
failover::Lsn PhysicalHorizon(const PhysicalSlots& slots, failover::Lsn floor, failover::Lsn end);

// Transaction ids wrap around.
bool XidPrecedes(uint32_t a, uint32_t b);

// From where on WAL and catalog rows are retained. The default retains nothing.
struct Horizon {
  failover::Lsn restart;
  uint32_t catalog_xmin = 0;

  bool Covers(const SlotState& state) const;
  void Include(const SlotState& state);
  bool operator==(const Horizon&) const = default;
};

struct NodeFacts {
  bool logical_wal = false;      // wal_level = logical
  failover::Lsn wal_floor;       // the oldest WAL that the node has
  failover::Lsn oldest_mapping;  // as in SlotState
  uint64_t generation = 0;       // of the current epoch
  failover::History history;
  // Replay has ended, so `history` is what the node will be promoted on.
  bool promoting = false;
};

// Why the node could not restore the slot without its consumer missing changes; empty if it can.
std::string WhyNotRestorable(const SlotState& state, const NodeFacts& node);

}  // namespace pgquorum::slots

#include "base/pure.h"
