#include "cluster/policy/failover_slots.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/pure.h"

namespace pgquorum::slots {
namespace {

using failover::Lsn;
using failover::PutRecord;
using failover::RecordStore;

constexpr char kSlotSpace[] = "failover_slot";
// Snapshots exceed a record, so they are stored in chunks that are named after their content.
constexpr char kChunkSpace[] = "failover_slot_snapshot";
// Of their own, so that an older release neither reads nor removes them.
constexpr char kPhysicalSpace[] = "failover_slot_physical";
constexpr std::size_t kChunkBytes = failover::kMaxTextLength;
constexpr uint8_t kFormat = 1;

std::string ChunkKey(Lsn restart, uint32_t crc, std::size_t offset) {
  return failover::ToString(restart) + " " + std::to_string(crc) + " " + std::to_string(offset);
}

std::string Encode(const SlotState& state) {
  ByteWriter out;
  out.U8(kFormat);
  out.U32(state.database);
  out.Bytes(state.plugin);
  out.Bool(state.two_phase);
  out.U64(state.two_phase_at.value());
  out.U32(state.catalog_xmin);
  out.U64(state.restart.value());
  out.U64(state.confirmed.value());
  out.U64(state.oldest_mapping.value());
  out.U32(state.timeline.value());
  out.U64(state.generation);
  out.U32(static_cast<uint32_t>(state.snapshot.size()));
  out.U32(Crc32c(state.snapshot));
  return std::move(out).Take();
}

std::optional<SlotState> Decode(std::string_view bytes, const RecordStore& records) {
  ByteReader in(bytes);
  SlotState state;
  const uint8_t format = in.U8();
  state.database = in.U32();
  state.plugin = in.Bytes(failover::kMaxTextLength);
  state.two_phase = in.Bool();
  state.two_phase_at = Lsn(in.U64());
  state.catalog_xmin = in.U32();
  state.restart = Lsn(in.U64());
  state.confirmed = Lsn(in.U64());
  state.oldest_mapping = Lsn(in.U64());
  state.timeline = failover::Timeline(in.U32());
  state.generation = in.U64();
  const uint32_t size = in.U32();
  const uint32_t crc = in.U32();
  if (!in.ok() || format != kFormat || size > kMaxSnapshotBytes) {
    return std::nullopt;
  }
  for (std::size_t offset = 0; offset < size; offset += kChunkBytes) {
    if (const auto* chunk = records.Find(kChunkSpace, ChunkKey(state.restart, crc, offset))) {
      state.snapshot += chunk->value;
    }
  }
  return Crc32c(state.snapshot) == crc ? std::optional(std::move(state)) : std::nullopt;
}

std::string EncodePhysical(Lsn restart) {
  ByteWriter out;
  out.U8(kFormat);
  out.U64(restart.value());
  return std::move(out).Take();
}

using Values = std::map<std::string, std::string>;

std::optional<PutRecord> NextPut(const RecordStore& records, const char* space,
                                 const Values& wanted) {
  for (const auto& [key, value] : wanted) {
    const failover::Record* record = records.Find(space, key);
    if (record == nullptr || record->value != value) {
      return PutRecord{space, key, value, record == nullptr ? 0 : record->version, std::nullopt};
    }
  }
  return std::nullopt;
}

std::optional<PutRecord> NextRemoval(const RecordStore& records, const char* space,
                                     const Values& wanted) {
  for (const auto& [key, record] : records.InSpace(space)) {
    if (!wanted.contains(key)) {
      return PutRecord{space, key, "", record.version, std::nullopt};
    }
  }
  return std::nullopt;
}

}  // namespace

std::set<std::string> ParseSlotNames(std::string_view list) {
  constexpr std::string_view kSeparators = ", \t";
  std::set<std::string> names;
  std::size_t begin = list.find_first_not_of(kSeparators);
  while (begin != std::string_view::npos) {
    const std::size_t end = list.find_first_of(kSeparators, begin);
    names.emplace(list.substr(begin, end - begin));
    begin = list.find_first_not_of(kSeparators, end);
  }
  return names;
}

SlotStates RecordedSlots(const RecordStore& records) {
  SlotStates states;
  for (const auto& [name, record] : records.InSpace(kSlotSpace)) {
    if (std::optional<SlotState> state = Decode(record.value, records)) {
      states[name] = std::move(*state);
    }
  }
  return states;
}

PhysicalSlots RecordedPhysicalSlots(const RecordStore& records) {
  PhysicalSlots slots;
  for (const auto& [name, record] : records.InSpace(kPhysicalSpace)) {
    ByteReader in(record.value);
    const uint8_t format = in.U8();
    const Lsn restart(in.U64());
    if (in.ok() && format == kFormat) {
      slots[name] = restart;
    }
  }
  return slots;
}

std::optional<PutRecord> NextWrite(const RecordStore& records, const SlotStates& target,
                                   const PhysicalSlots& physical) {
  Values positions;
  for (const auto& [name, restart] : physical) {
    positions[name] = EncodePhysical(restart);
  }
  Values states;
  Values chunks;
  for (const auto& [name, state] : target) {
    states[name] = Encode(state);
    const uint32_t crc = Crc32c(state.snapshot);
    for (std::size_t offset = 0; offset < state.snapshot.size(); offset += kChunkBytes) {
      chunks[ChunkKey(state.restart, crc, offset)] = state.snapshot.substr(offset, kChunkBytes);
    }
  }
  std::optional<PutRecord> write = NextRemoval(records, kSlotSpace, states);
  write = write ? write : NextRemoval(records, kPhysicalSpace, positions);
  write = write ? write : NextPut(records, kPhysicalSpace, positions);
  write = write ? write : NextPut(records, kChunkSpace, chunks);
  write = write ? write : NextPut(records, kSlotSpace, states);
  return write ? write : NextRemoval(records, kChunkSpace, chunks);
}

Lsn PhysicalHorizon(const PhysicalSlots& slots, Lsn floor, Lsn end) {
  Lsn oldest;
  for (const auto& [name, restart] : slots) {
    oldest = restart && (!oldest || restart < oldest) ? restart : oldest;
  }
  // Below the floor, max_slot_wal_keep_size would invalidate the holder again and again.
  return oldest ? std::max(std::min(oldest, end), floor) : Lsn();
}

bool XidPrecedes(uint32_t a, uint32_t b) {
  return static_cast<int32_t>(a - b) < 0;
}

bool Horizon::Covers(const SlotState& state) const {
  return restart && restart <= state.restart && !XidPrecedes(state.catalog_xmin, catalog_xmin);
}

void Horizon::Include(const SlotState& state) {
  if (!restart || XidPrecedes(state.catalog_xmin, catalog_xmin)) {
    catalog_xmin = state.catalog_xmin;
  }
  restart = restart ? std::min(restart, state.restart) : state.restart;
}

std::string WhyNotRestorable(const SlotState& state, const NodeFacts& node) {
  if (!node.logical_wal) {
    return "wal_level is not logical";
  }
  if (state.restart < node.wal_floor) {
    return "the consumer still needs WAL that this node does not have";
  }
  const bool mapping_due = node.promoting || state.oldest_mapping < node.history.end;
  if (state.oldest_mapping && mapping_due && state.oldest_mapping != node.oldest_mapping) {
    return "the consumer still needs a catalog rewrite that this node has forgotten";
  }
  // A survivor's Raft log may be older than what its WAL has vacuumed away.
  if (node.promoting && state.generation != node.generation) {
    return "its position was recorded before a forced quorum";
  }
  if (node.promoting && !node.history.Contains({state.timeline, state.confirmed})) {
    return "the consumer has received changes that this node does not have";
  }
  return "";
}

}  // namespace pgquorum::slots
