// Grants by extent, as their master sees them.
#include <gtest/gtest.h>

#include "cachefusion/gcs/block_holder.h"
#include "cachefusion/gcs/block_master.h"

namespace pgquorum::fusion {
namespace {

class Extents : public testing::Test {
 protected:
  static constexpr InstanceId kA{2};
  static constexpr InstanceId kB{3};
  static constexpr uint64_t kTable = 77;

  Extents() { master_.Unfreeze(); }

  Message LastSent() const { return out_.actions.back().message; }
  Message Ask(InstanceId from, uint32_t block, BlockMode mode, bool takes_extents = true) {
    Message request;
    request.from = from;
    request.page = {kTable, block};
    request.mode = mode;
    request.last = takes_extents;
    master_.OnRequest(request);
    return LastSent();
  }
  // Returns how many further pages came with it.
  std::size_t Accept(Message grant) {
    EXPECT_EQ(grant.type, MessageType::kGrant);
    grant.from = grant.to;
    master_.OnDone(grant);
    return DecodePageSet(grant.data).count();
  }
  Message Cede(Message demand, const PageSet& pages, BlockMode keep) {
    EXPECT_EQ(demand.type, MessageType::kShip);
    demand.from = demand.to;
    demand.have = keep;
    demand.data = EncodePageSet(pages);
    master_.OnNoPage(demand);
    return LastSent();
  }

  Outbox out_;
  BlockMaster master_{out_, 20, 2};
};

TEST_F(Extents, HaveAStableEncoding) {
  const PageSet pages = PageSet(0x201).set(126);
  EXPECT_EQ(EncodePageSet(pages), "\1\2" + std::string(13, '\0') + "\x40");
  EXPECT_EQ(DecodePageSet(EncodePageSet(pages)), pages);
  EXPECT_TRUE(DecodePageSet("short").none());
}

TEST_F(Extents, LeaveOutWhatOthersHoldAndSpareOlderReleases) {
  EXPECT_EQ(Accept(Ask(kA, 5, BlockMode::kShared, false)), 0U);
  EXPECT_EQ(Accept(Ask(kB, 6, BlockMode::kExclusive)), 126U);
  EXPECT_EQ(Ask(kA, 7, BlockMode::kShared, false).to, kB);
}

TEST_F(Extents, AreSharedAsFarAsTheOwnerCedesThem) {
  EXPECT_EQ(Accept(Ask(kA, 0, BlockMode::kExclusive)), 127U);
  EXPECT_EQ(Accept(Cede(Ask(kB, 1, BlockMode::kShared), PageSet(0xF0), BlockMode::kShared)), 4U);
  EXPECT_EQ(Ask(kB, 4, BlockMode::kExclusive).to, kA);
}

TEST_F(Extents, StayWithAnOwnerWhoseAnswerCrossedAGrant) {
  Accept(Ask(kA, 0, BlockMode::kExclusive));
  const Message demand = Ask(kB, 1, BlockMode::kExclusive);
  const Message crossing = Ask(kA, 2, BlockMode::kExclusive);
  EXPECT_EQ(Accept(Cede(demand, PageSet(0xF0), BlockMode::kNull)), 0U);
  EXPECT_EQ(Accept(crossing), 126U);
}

TEST_F(Extents, AreBoundedAndMoveWithTheirBucket) {
  Accept(Ask(kA, 0, BlockMode::kShared));
  Accept(Ask(kA, 128, BlockMode::kShared));
  EXPECT_EQ(Accept(Ask(kA, 256, BlockMode::kShared)), 0U);
  EXPECT_EQ(master_.Extract(BucketOf(PageId{kTable, 0})).size(), 128U);
  EXPECT_EQ(Accept(Ask(kA, 257, BlockMode::kShared)), 127U);
  master_.Forget(kTable);
  EXPECT_EQ(master_.directory().extents().size(), 0U);
}

TEST_F(Extents, AreGrantedOnlyWhenTheirWholeBucketHasArrived) {
  Accept(Ask(kA, 128, BlockMode::kShared));
  const QueuedRequest waiting = {MessageType::kRequest, kA, BlockMode::kShared, {}, {}};
  master_.Install(
      {{{kTable, 0}, {}, {}, false, {}, {waiting}}, {{kTable, 1}, kB, {}, false, {}, {}}});
  EXPECT_EQ(Accept(LastSent()), 126U);
}

TEST_F(Extents, AreServedWhilePagesToRecoverFillTheDirectory) {
  master_.Freeze();
  for (uint32_t block = 0; block < 40; ++block) {
    master_.AddMarks({{{kTable, block}, Psn(1)}});
  }
  master_.Rebuild();
  master_.Unfreeze();
  EXPECT_EQ(Accept(Ask(kA, 50, BlockMode::kShared)), 87U);
  EXPECT_EQ(Accept(Ask(kA, 128, BlockMode::kShared)), 127U);
  EXPECT_EQ(master_.directory().size(), 40U);
  Message recover;
  recover.type = MessageType::kRecover;
  recover.from = kB;
  recover.page = {kTable, 256};
  master_.OnRequest(recover);
  EXPECT_EQ(LastSent().type, MessageType::kRecoverSkipped);
}

TEST_F(Extents, MakeAnUpgradeWithoutACopyReadTheDisk) {
  BucketMap map;
  map.Reset(InstanceSet(InstanceSet::Bit(kA)));
  BlockHolder holder(out_, map, true);
  holder.Unfreeze();
  holder.Acquire({kTable, 0}, BlockMode::kExclusive, 1);
  holder.OnUpgrade(LastSent());
  EXPECT_EQ(out_.actions.back().type, ActionType::kReadPage);
}

}  // namespace
}  // namespace pgquorum::fusion
