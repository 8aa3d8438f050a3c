// instances_sim: whole instances that commit, change catalogs and die. Options: base/sim/program.h.
#include "base/sim/program.h"
#include "cachefusion/service/sim/world.h"

int main(int argc, char** argv) {
  namespace sim = pgquorum::fusion::instances_sim;
  return pgquorum::sim::Program<sim::World, sim::Coverage, sim::WorldBugs>(
             "instances_sim", sim::BugNames, sim::EnableBug)
      .Main(argc, argv);
}
