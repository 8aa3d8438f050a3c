#include "base/sim/injected.h"
#include "cluster/failover/pair_sim/world.h"

namespace pgquorum::failover::pair_sim {
namespace {

TEST(PairSimulator, CatchesEveryDefect) {
  for (const std::string& defect : BugNames()) {
    SCOPED_TRACE(defect);
    pgquorum::sim::ExpectCaught<World, Coverage>(defect, EnableBug, 3000);
  }
}

}  // namespace
}  // namespace pgquorum::failover::pair_sim
