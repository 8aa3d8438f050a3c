#include "cachefusion/service/roster.h"

#include <gtest/gtest.h>

namespace pgquorum::fusion {
namespace {

InstanceSet Only(uint8_t instance) {
  return InstanceSet(InstanceSet::Bit(InstanceId(instance)));
}

Roster WithMembers(std::size_t count) {
  Roster roster;
  for (std::size_t i = 0; i < count; ++i) {
    EXPECT_TRUE(roster.Join({}).ok());
  }
  return roster;
}

TEST(Roster, AnEvictedLifeCountsUntilItIsFencedAndDecidesNothing) {
  Roster roster = WithMembers(3);
  const Epoch epoch = roster.epoch;
  Findings findings;
  findings.suspects = Only(2);
  roster.Apply(Incarnation(1), findings);
  EXPECT_EQ(roster.Find(Incarnation(2))->state, LifeState::kEvicted);
  EXPECT_EQ(roster.epoch, epoch);
  EXPECT_EQ(roster.ToMembership().members.size(), 3);
  const Roster before = roster;
  findings.suspects = Only(1);
  roster.Apply(Incarnation(2), findings);
  EXPECT_EQ(roster, before);
  roster.Fence(Only(2));
  EXPECT_GT(roster.epoch, epoch);
  EXPECT_EQ(roster.ToMembership().dead_threads, std::vector{Incarnation(2)});
  EXPECT_EQ(roster.Unresolved(), Only(2));
}

TEST(Roster, RingWeightsAreStoredAndVersionOneHasNone) {
  Roster roster = WithMembers(1);
  roster.entries[0].ring_weight = 3;
  std::string bytes = EncodeRoster(roster);
  EXPECT_EQ(DecodeRoster(bytes).value().ToMembership().virtual_nodes[0], 24);
  bytes.front() = 1;
  bytes.pop_back();
  EXPECT_EQ(DecodeRoster(bytes).value(), WithMembers(1));
}

TEST(Roster, ANumberIsFreeOnceItsLifeIsRetiredInThisEpochAndResolved) {
  Roster roster = WithMembers(2);
  roster.Fence(Only(2));
  Findings findings;
  findings.retired_in = roster.epoch;
  findings.resolved = Only(2);
  ASSERT_TRUE(roster.Join({}).ok());
  EXPECT_EQ(roster.entries.back().instance, InstanceId(3));
  roster.Apply(Incarnation(1), findings);
  ASSERT_NE(roster.Find(Incarnation(2)), nullptr);
  findings.retired_in = roster.epoch;
  roster.Apply(Incarnation(1), findings);
  ASSERT_TRUE(roster.Join({}).ok());
  EXPECT_EQ(roster.entries.back().instance, InstanceId(2));
  EXPECT_EQ(roster.entries.back().incarnation, Incarnation(4));
}

TEST(Roster, ANewPrimaryOwnsTheCatalogsOnlyAfterTheOldOneIsFenced) {
  Roster roster = WithMembers(2);
  Findings findings;
  findings.primary = true;
  roster.Apply(Incarnation(1), findings);
  roster.Apply(Incarnation(2), findings);
  EXPECT_EQ(roster.primary, Incarnation(1));
  EXPECT_EQ(roster.Find(Incarnation(1))->state, LifeState::kEvicted);
  findings.dead = Only(1);
  roster.Apply(Incarnation(2), findings);
  EXPECT_EQ(roster.primary, Incarnation(2));
}

TEST(Roster, AFullOneFitsARecordAndRefusesMore) {
  Roster roster = WithMembers(Roster::kMaxEntries);
  roster.Fence(Only(7));
  EXPECT_EQ(roster.Join({}).sqlstate(), "53400");
  const std::string bytes = EncodeRoster(roster);
  EXPECT_LE(bytes.size(), 1024U);
  EXPECT_EQ(DecodeRoster(bytes).value(), roster);
  EXPECT_FALSE(DecodeRoster(bytes.substr(1)).ok());
  EXPECT_FALSE(DecodeRoster(bytes + "x").ok());
}

}  // namespace
}  // namespace pgquorum::fusion
