#include "cachefusion/storage/mount_probe.h"

#include <gtest/gtest.h>

#include "cachefusion/storage/test/world.h"

namespace pgquorum::fusion {
namespace {

class MountProbing : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(MakeStorage(fs_).ok());
    ASSERT_TRUE(member_.Offer().ok());
  }

  // Returns how many files of the probe there were.
  int RemoveMarks() {
    int count = 0;
    const std::vector<std::string> names = fs_.List(kDir).value();
    for (const std::string& name : names) {
      count += name.starts_with("mailbox-1-") && fs_.Remove(JoinPath(kDir, name)).ok() ? 1 : 0;
    }
    return count;
  }

  // The file of turn `unseen` cannot be found.
  ProbeResult Probe(int unseen, bool direct_io = true) {
    ProbeResult result = ProbeResult::kPending;
    ++nonce_;
    for (int turn = 1; turn < 20 && result == ProbeResult::kPending; ++turn) {
      if (turn % 2 == 1) {
        result = joiner_.Ask(2, nonce_).value();
      } else {
        EXPECT_TRUE(member_.Answer(direct_io).ok());
      }
      EXPECT_TRUE(turn != unseen || RemoveMarks() == 1);
    }
    return result;
  }

  MemoryFileSystem fs_;
  MountProbe member_{fs_, kDir, 1, 77};
  MountProbe joiner_{fs_, kDir, 1, 77};
  uint64_t nonce_ = 0;
};

TEST_F(MountProbing, NamesTheSideThatMissesAFile) {
  for (const int turn : {2, 4, 6}) {
    EXPECT_EQ(Probe(turn), ProbeResult::kJoinerMissesFiles);
    EXPECT_EQ(Probe(turn + 1), ProbeResult::kMemberMissesFiles);
  }
  EXPECT_EQ(Probe(0, false), ProbeResult::kMemberCachesPages);
  EXPECT_EQ(Probe(0), ProbeResult::kCoherent);
  EXPECT_EQ(RemoveMarks(), 0);
}

TEST_F(MountProbing, AnEarlierResultDoesNotCount) {
  ASSERT_EQ(Probe(0), ProbeResult::kCoherent);
  for (int i = 0; i < 20; ++i) {
    EXPECT_EQ(joiner_.Ask(2, nonce_ + 1).value(), ProbeResult::kPending);
  }
}

TEST_F(MountProbing, ALifeWithoutAMailboxIsNotAwaited) {
  EXPECT_EQ(MountProbe(fs_, kDir, 1, 78).Ask(2, 1).value(), ProbeResult::kNotOffered);
  EXPECT_EQ(MountProbe(fs_, kDir, 3, 79).Ask(2, 1).value(), ProbeResult::kNotOffered);
}

}  // namespace
}  // namespace pgquorum::fusion
