#include "cachefusion/service/wait_graph.h"

#include <gtest/gtest.h>

#include "cachefusion/ges/deadlock.h"

namespace pgquorum::fusion {
namespace {

TEST(WaitGraph, TheVictimIsAWaitThatCanBeEnded) {
  const InstanceId one(1);
  const InstanceId two(2);
  std::vector<ServiceSlot> here(3);
  std::vector<ServiceSlot> there(1);
  // Here, 2 has a row and waits for a table of 0, which waits for a row of the process there.
  here[2].transaction = TxWord::Of(one, 9).bits();
  here[0].holder = TxWord::Of(two, 5).bits();
  here[0].wait = 1;
  there[0].transaction = TxWord::Of(two, 5).bits();
  there[0].holder = TxWord::Of(one, 9).bits();
  there[0].wait = 1;
  const std::array<LocalWait, 1> table = {{{2, 0, 77}}};
  DeadlockDetector detector;
  detector.Reset(InstanceSet(InstanceSet::Bit(one) | InstanceSet::Bit(two)));
  std::vector<DeadlockVictim> victims;
  for (int round = 0; round < 2; ++round) {
    ASSERT_TRUE(victims.empty() && detector.StartRound());
    detector.AddEdges(one, detector.round(), WaitEdges(one, here, table), {});
    victims = detector.AddEdges(two, detector.round(), WaitEdges(two, there, {}), {});
  }
  ASSERT_EQ(victims.size(), 1U);
  EXPECT_EQ(victims[0].owner, ProcessOwner(two, 0));
}

TEST(WaitGraph, AWaitForAProxyIsOneForItsOwner) {
  const InstanceId one(1);
  const InstanceId two(2);
  std::vector<ServiceSlot> here(2);
  std::vector<ServiceSlot> there(1);
  // Here, 0 waits for the proxy of the process there, which waits for 0 to leave a table.
  there[0].holder = ProcessOwner(one, 0).value();
  there[0].wait = 1;
  const std::array<LocalWait, 1> table = {{{0, 1, 77, ProcessOwner(two, 0)}}};
  const WaitEdge out = WaitEdges(one, here, table).at(0);
  EXPECT_EQ(out.wait, WaitId(77));
  EXPECT_EQ(FindCycle({out, WaitEdges(two, there, {}).at(0)}).size(), 2U);
}

}  // namespace
}  // namespace pgquorum::fusion
