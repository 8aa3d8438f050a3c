// Three instances under load, which are killed, lose their power and join again. Unlike
// cachefusion/sim, which models caches and disks around the block protocol, this runs all of an
// instance that does not need PostgreSQL.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "cachefusion/service/sim/workloads.h"

namespace pgquorum::fusion::instances_sim {

struct WorldBugs {
  bool syncs_lost = false;
};

std::vector<std::string> BugNames();
bool EnableBug(std::string_view name, WorldBugs& world);

class World {
 public:
  // Without a scheduler, on fibers.
  World(uint64_t seed, const WorldBugs& bugs, Coverage& coverage, bool trace,
        std::unique_ptr<Scheduler> scheduler = nullptr);

  // The promise that was broken, or nothing.
  std::string Run();

 private:
  Status Step(Process& process);
  void Trace(const char* event, const Life& life);
  void Await(const std::function<bool()>& done, std::string_view otherwise);
  void StartMissing();
  void AwaitSteps(uint64_t steps);
  void Kill(bool all);
  void DamageControlFile();

  std::unique_ptr<Scheduler> scheduler_;
  Random random_;
  bool trace_;
  Cluster cluster_;
  Counters table_;
  Counters dropped_;
  Commits commits_;
  CatalogChanges catalog_;
  Locks locks_;
  bool evicts_;
  std::array<std::unique_ptr<Life>, 3> lives_;
};

}  // namespace pgquorum::fusion::instances_sim
