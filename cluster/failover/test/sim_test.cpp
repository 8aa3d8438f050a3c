// A fixed sample of simulated clusters: enough to notice a broken rule within seconds. `make sim
// SIM=failover` runs many more.
#include <gtest/gtest.h>

#include "base/sim/injected.h"
#include "cluster/failover/agent.h"
#include "cluster/failover/sim/coverage.h"
#include "cluster/failover/sim/world.h"

namespace pgquorum::failover::sim {
namespace {

TEST(FailoverSimulation, SampleHoldsEveryRule) {
  Coverage coverage;
  for (uint64_t seed = 1; seed <= 150; ++seed) {
    ASSERT_EQ(World(seed, WorldBugs(), coverage, false).Run(), "")
        << "failover_sim --seed " << seed << " --trace";
  }
  for (Point point : {Point::kCommitAcknowledged, Point::kResumed, Point::kAppointed,
                      Point::kRewind, Point::kRaftSnapshotInstalled, Point::kRevokeSwitchover}) {
    EXPECT_GT(coverage.Of(point), 0U) << Name(point);
  }
}

TEST(FailoverSimulation, SameSeedSameRun) {
  for (uint64_t seed : {3, 11, 20}) {
    EXPECT_TRUE((pgquorum::sim::Repeats<World, Coverage, WorldBugs>(seed))) << seed;
  }
}

TEST(FailoverSimulation, SeedsThatFoundAMistake) {
  Coverage coverage;
  for (uint64_t seed : {
           7730,   // a fetch that could not end kept a recruit from taking part
           7055,   // a witness's log was the longer one, and the order was given to a data node
           12315,  // the only survivor was half-repaired
           14915,  // a node that was switched off during a restart came back
           4395,   // an order from before a forced quorum took its place and waited for the
                   // destroyed nodes
           35424,  // a standby that took nothing was put out of V and taken in again for ever
           6285,   // a timeline that had never settled was waited for
           130,    // a tail that was begun by hand lies below the next primary's timeline
           69695,  // after a forced quorum the vote of an observer was waited for
           55188,  // one that had to be repaired was recruited again and again, not who restarted
           42609,  // a leader that was reported dead too late was ignored for its whole term
           61209,  // voters refused the lease because of a revoke that had been truncated
           2535,   // a forced quorum followed an appointment in the next entry
           56755,  // rows that no standby had were waited for, on a node that could not lead
           41369,  // no primary without a second voter, and no repair of one without a primary
           83701, 84377, 89869,  // a timeline that was begun by hand passed for the cluster's
           76228,  // the primary died while the Raft leadership was being handed to it
           95734,  // a standby received a timeline that its upstream had begun by hand
           2643,   // a promotion by hand arrived at the appointed id and passed for the ordered one
           18723,  // asynchronous: the most advanced node could not lead and was waited for
           96084,  // the only standby of a synchronous region was removed, and could never leave
       }) {
    ASSERT_EQ(World(seed, WorldBugs(), coverage, false).Run(), "")
        << "failover_sim --seed " << seed;
  }
}

// A long campaign fails on these.
TEST(FailoverSimulation, RowsThatWereNeverTakenAreMissing) {
  Coverage nothing;
  EXPECT_NE(nothing.Missing().find("starting: consistent standby -> waiting"), std::string::npos);
  Coverage all;
  all.HitRows(std::vector<uint32_t>(Agent::Transitions().size(), 1));
  EXPECT_EQ(all.Missing().find("starting: consistent standby -> waiting"), std::string::npos);
  EXPECT_NE(all.Missing().find("kill-node"), std::string::npos);
}

}  // namespace
}  // namespace pgquorum::failover::sim
