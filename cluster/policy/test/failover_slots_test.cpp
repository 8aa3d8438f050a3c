#include "cluster/policy/failover_slots.h"

#include <gtest/gtest.h>

#include <string>

#include "base/random.h"

namespace pgquorum::slots {
namespace {

using failover::Lsn;
using failover::Timeline;

SlotState StateAt(uint64_t restart, std::size_t snapshot_bytes) {
  SlotState state;
  state.database = 5;
  state.plugin = "pgoutput";
  state.catalog_xmin = 700;
  state.restart = Lsn(restart);
  state.confirmed = Lsn(restart + 50);
  state.snapshot = std::string(snapshot_bytes, static_cast<char>(restart));
  state.timeline = Timeline(2);
  return state;
}

TEST(FailoverSlots, NamesAreSeparatedByCommasAndSpaces) {
  EXPECT_EQ(ParseSlotNames(" a,b_2 ,, c"), (std::set<std::string>{"a", "b_2", "c"}));
  EXPECT_TRUE(ParseSlotNames(" , ").empty());
}

TEST(FailoverSlots, PhysicalSlotsAreRecordedBesideLogicalOnes) {
  failover::RecordStore records;
  uint64_t index = 0;
  const auto record = [&](const SlotStates& logical, const PhysicalSlots& physical) {
    while (const auto write = NextWrite(records, logical, physical)) {
      ASSERT_TRUE(records.Put(*write, ++index).ok());
    }
    EXPECT_EQ(RecordedSlots(records), logical);
    EXPECT_EQ(RecordedPhysicalSlots(records), physical);
  };
  record({{"cdc", StateAt(100, 10)}}, {{"barman", Lsn(4096)}, {"unused", Lsn()}});
  record({{"barman", StateAt(100, 10)}}, {{"cdc", Lsn(8192)}});
  record({}, {});
  EXPECT_TRUE(records.empty());
}

TEST(FailoverSlots, ANodeRetainsWhatItHasOfThePhysicalSlotsWal) {
  const PhysicalSlots slots = {{"a", Lsn(300)}, {"b", Lsn(200)}, {"unused", Lsn()}};
  EXPECT_EQ(PhysicalHorizon(slots, Lsn(100), Lsn(900)), Lsn(200));
  EXPECT_EQ(PhysicalHorizon(slots, Lsn(250), Lsn(900)), Lsn(250));
  EXPECT_EQ(PhysicalHorizon(slots, Lsn(100), Lsn(150)), Lsn(150));
  EXPECT_EQ(PhysicalHorizon({{"unused", Lsn()}}, Lsn(100), Lsn(900)), Lsn());
}

// A failover can interrupt the writes anywhere.
TEST(FailoverSlots, EverySlotIsWholeAfterEveryWrite) {
  Random random(1);
  failover::RecordStore records;
  uint64_t index = 0;
  for (int round = 0; round < 300; ++round) {
    SlotStates target;
    for (const char* name : {"a", "b", "c"}) {
      if (random.Next() % 4 != 0) {
        target[name] = StateAt(1 + random.Next() % 3, random.Next() % 4 * 900);
      }
    }
    const SlotStates before = RecordedSlots(records);
    const bool interrupted = random.Next() % 2 == 0;
    for (uint64_t left = interrupted ? random.Next() % 6 : 100; left > 0; --left) {
      const auto write = NextWrite(records, target);
      if (!write) {
        break;
      }
      ASSERT_TRUE(records.Put(*write, ++index).ok());
      const SlotStates now = RecordedSlots(records);
      for (const auto& [name, state] : before) {
        if (target.contains(name)) {
          ASSERT_TRUE(now.contains(name) &&
                      (now.at(name) == state || now.at(name) == target[name]));
        }
      }
    }
    if (!interrupted) {
      ASSERT_EQ(RecordedSlots(records), target);
    }
  }
  while (const auto write = NextWrite(records, {})) {
    ASSERT_TRUE(records.Put(*write, ++index).ok());
  }
  EXPECT_TRUE(records.empty());
}

TEST(FailoverSlots, ADamagedRecordIsNoSlot) {
  failover::RecordStore records;
  auto write = NextWrite(records, {{"a", StateAt(9, 0)}}).value_or(failover::PutRecord());
  write.expected_version.reset();
  for (uint64_t index = 1; write.value.size() > 1; ++index) {
    write.value.pop_back();
    ASSERT_TRUE(records.Put(write, index).ok());
    EXPECT_TRUE(RecordedSlots(records).empty());
  }
}

TEST(FailoverSlots, TheHorizonCoversWhatItIncludesAcrossWraparound) {
  SlotState old_xid = StateAt(200, 0);
  old_xid.catalog_xmin = 0xFFFFFF00;
  const SlotState old_wal = StateAt(100, 0);
  Horizon horizon;
  EXPECT_FALSE(horizon.Covers(old_wal));
  horizon.Include(old_wal);
  EXPECT_FALSE(horizon.Covers(old_xid));
  horizon.Include(old_xid);
  EXPECT_EQ(horizon, (Horizon{Lsn(100), 0xFFFFFF00}));
  EXPECT_TRUE(horizon.Covers(old_wal) && horizon.Covers(old_xid));
  EXPECT_FALSE(horizon.Covers(StateAt(99, 0)));
}

TEST(FailoverSlots, ASlotIsRestoredOnlyWhereNothingIsMissing) {
  SlotState state = StateAt(100, 0);
  state.oldest_mapping = Lsn(120);
  const NodeFacts fit = {true, Lsn(100), Lsn(120), 0, {{}, Timeline(2), Lsn(150)}, true};
  const auto refused = [&](auto change) {
    NodeFacts node = fit;
    change(node);
    return !WhyNotRestorable(state, node).empty();
  };
  EXPECT_FALSE(refused([](NodeFacts&) {}));
  EXPECT_TRUE(refused([](NodeFacts& node) { node.logical_wal = false; }));
  EXPECT_TRUE(refused([](NodeFacts& node) { node.wal_floor = Lsn(101); }));
  EXPECT_TRUE(refused([](NodeFacts& node) { node.oldest_mapping = Lsn(130); }));
  EXPECT_TRUE(refused([](NodeFacts& node) { node.generation = 1; }));
  EXPECT_TRUE(refused([](NodeFacts& node) { node.history.end = Lsn(149); }));
  EXPECT_TRUE(refused([](NodeFacts& node) { node.history.timeline = Timeline(3); }));
  // A standby that is merely behind will get the rest.
  EXPECT_FALSE(refused([](NodeFacts& node) {
    node = {true, Lsn(100), Lsn(), 0, {{}, Timeline(2), Lsn(110)}, false};
  }));
}

}  // namespace
}  // namespace pgquorum::slots
