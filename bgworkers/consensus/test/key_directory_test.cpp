#include "bgworkers/consensus/key_directory.h"

#include <gtest/gtest.h>

#include <filesystem>

#include "base/test/scratch.h"
#include "cluster/failover/key_records.h"
#include "cluster/failover/test/fixture.h"
#include "transport/pki.h"
#include "transport/public_key.h"

namespace pgquorum::consensus {
namespace {

using failover::kA;
using failover::kB;
using failover::kC;
using failover::NodeId;

constexpr uint64_t kCluster = 77;

KeyPair NewKeyPair() {
  const transport::Authority any = transport::CreateAuthority("test").value();
  return {any.key, transport::PublicKeyOf(any.certificate).value()};
}

bool AdmitsAll(NodeId /*node*/) {
  return true;
}

// `stale_` has seen three members with their keys, and nothing since.
class Keys : public testing::Test {
 protected:
  void SetUp() override {
    std::filesystem::create_directory(scratch_.path() + "/pki");
    log_.Group();
    EXPECT_FALSE(stale_.Follow(log_.state, 0));
    Record(kA, {a_.public_key});
    Record(kB, {b_.public_key});
    Record(kC, {c_.public_key});
    EXPECT_TRUE(stale_.Follow(log_.state, 0));
  }
  void Record(NodeId node, const std::vector<std::string>& keys) {
    ASSERT_EQ(log_.Sqlstate(failover::RecordKeys(log_.state, node, keys)), "");
  }
  std::string Announced(const KeyPair& key, uint64_t cluster = kCluster) const {
    KeyDirectory current("", cluster);
    current.Follow(log_.state, 0);
    return current.SignedBy(key);
  }

  ScratchDirectory scratch_;
  failover::Log log_;
  const KeyPair a_ = NewKeyPair(), b_ = NewKeyPair(), c_ = NewKeyPair(), fresh_ = NewKeyPair();
  KeyDirectory stale_{scratch_.path(), kCluster};
};

TEST_F(Keys, ANewerListIsLearnedOnlyFromAKnownKey) {
  Record(kB, {fresh_.public_key});
  EXPECT_FALSE(stale_.Learn(Announced(fresh_), AdmitsAll));
  EXPECT_FALSE(stale_.Learn(Announced({fresh_.private_key, a_.public_key}), AdmitsAll));
  EXPECT_FALSE(stale_.Learn(Announced(a_, kCluster + 1), AdmitsAll));
  EXPECT_FALSE(stale_.Learn(Announced(a_), [](NodeId node) { return node != kA; }));
  EXPECT_TRUE(stale_.Learn(Announced(b_), AdmitsAll));
  EXPECT_TRUE(stale_.list()->Accepts("node2", fresh_.public_key));
  EXPECT_FALSE(stale_.list()->Accepts("node2", b_.public_key));
}

TEST_F(Keys, NeitherAnOldAnnouncementNorAReplayedLogBringsAKeyBack) {
  const std::string old_announcement = Announced(a_);
  const failover::ClusterState old_state = log_.state;
  Record(kB, {fresh_.public_key});
  EXPECT_TRUE(stale_.Follow(log_.state, 0));
  ASSERT_TRUE(stale_.Save().ok());
  KeyDirectory restarted(scratch_.path(), kCluster);
  ASSERT_TRUE(restarted.Load().ok());
  EXPECT_FALSE(restarted.Learn(old_announcement, AdmitsAll));
  EXPECT_FALSE(restarted.Follow(old_state, 0));
  EXPECT_EQ(restarted.list(), stale_.list());
  // A forced quorum may go on with the shorter log.
  EXPECT_TRUE(restarted.Follow(old_state, 1));
  EXPECT_EQ(KeyDirectory(scratch_.path(), kCluster + 1).Load().sqlstate(), "RX004");
}

TEST_F(Keys, AJoiningMemberCountsOnlyWithItsKey) {
  log_.Apply(log_.Token('t'));
  const failover::AddMember add{std::string(32, 't'), 0, failover::Info("node4", 5004), 20};
  const NodeId joiner = log_.Apply(add).node;
  stale_.Follow(log_.state, 0);
  EXPECT_FALSE(stale_.list()->Accepts("node4", fresh_.public_key));
  Record(joiner, {fresh_.public_key});
  stale_.Follow(log_.state, 0);
  EXPECT_TRUE(stale_.list()->Accepts("node4", fresh_.public_key));

  log_.Apply(failover::ForgetMember{joiner});
  EXPECT_FALSE(failover::NextKeyRecord(log_.state, kA, {a_.public_key}, false));
  log_.Apply(failover::NextKeyRecord(log_.state, kA, {a_.public_key}, true).value());
  EXPECT_TRUE(failover::RecordedKeys(log_.state, joiner).empty());
}

TEST_F(Keys, ARotationRecordsBothKeysAndThenTheNewOne) {
  for (const std::vector<std::string>& own :
       {std::vector{b_.public_key, fresh_.public_key}, std::vector{fresh_.public_key}}) {
    const failover::PutRecord put = failover::NextKeyRecord(log_.state, kB, own, false).value();
    EXPECT_EQ(log_.Sqlstate(put), "");
    EXPECT_EQ(log_.Sqlstate(put), "40001");
    EXPECT_EQ(failover::RecordedKeys(log_.state, kB), own);
    EXPECT_FALSE(failover::NextKeyRecord(log_.state, kB, own, true));
  }
}

TEST(KeyRecords, TheFirstWaitsForMembersThatAreJoining) {
  failover::Log log;
  log.Create();
  EXPECT_TRUE(failover::NextKeyRecord(log.state, kA, {"key"}, true));
  log.Apply(log.Token('t'));
  log.Apply(failover::AddMember{std::string(32, 't'), 0, failover::Info("node2", 5002), 20});
  EXPECT_FALSE(failover::NextKeyRecord(log.state, kA, {"key"}, true));
}

}  // namespace
}  // namespace pgquorum::consensus
