// table_lock_sim: transactions that lock a table at several instances.
// Options: base/sim/program.h.
#include "base/sim/program.h"
#include "cachefusion/table_lock_sim/world.h"

#include "base/pure.h"

int main(int argc, char** argv) {
  namespace sim = pgquorum::fusion::table_lock_sim;
  return pgquorum::sim::Program<sim::World, sim::Coverage, sim::WorldBugs>(
             "table_lock_sim", sim::BugNames, sim::EnableBug)
      .Main(argc, argv);
}
