// pair_sim: a primary and a standby cluster. Options: base/sim/program.h.
#include "base/sim/program.h"
#include "cluster/failover/pair_sim/world.h"

int main(int argc, char** argv) {
  namespace pair = pgquorum::failover::pair_sim;
  return pgquorum::sim::Program<pair::World, pair::Coverage, pair::WorldBugs>(
             "pair_sim", pair::BugNames, pair::EnableBug)
      .Main(argc, argv);
}
