#include "raftlog/runtime/quorum_pace.h"

#include <gtest/gtest.h>

namespace pgquorum::raft {
namespace {

using std::chrono::microseconds;

struct Paced {
  QuorumPace pace;
  QuorumPace::Time now;
  Index last;

  void Write() {
    ++last;
    pace.Observe(last, last - 1, last - 1, now);
    pace.Observe(last, last, last - 1, now += microseconds(200));
  }
  void Batches(int count, int lag_us) {
    for (int i = 0; i < count; ++i) {
      Write();
      pace.Observe(last, last, last, now += microseconds(lag_us));
    }
  }
};

TEST(QuorumPace, FollowsTheDistanceOfTheFollowers) {
  Paced p;
  EXPECT_FALSE(p.pace.near());  // not known yet
  p.Batches(30, 50);
  EXPECT_TRUE(p.pace.near());
  p.Batches(5, 600);
  EXPECT_FALSE(p.pace.near());
  p.Batches(100, 40'000);
  p.Write();
  EXPECT_FALSE(p.pace.near());
  p.Batches(15, 50);
  EXPECT_TRUE(p.pace.near());
}

TEST(QuorumPace, ALateQuorumIsNotWaitedForAndSoonForgiven) {
  Paced p;
  p.Batches(30, 50);
  p.Write();
  p.pace.Observe(p.last, p.last, p.last - 1, p.now += microseconds(10'000));
  EXPECT_FALSE(p.pace.near());
  p.Batches(2, 50);
  EXPECT_TRUE(p.pace.near());
}

}  // namespace
}  // namespace pgquorum::raft
