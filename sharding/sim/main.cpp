// sharding_sim --seeds N runs the seeds below N; --seed S runs one.
#include <cstdlib>
#include <iostream>
#include <string_view>

#include "sharding/sim/snapshots.h"
#include "sharding/sim/standby_world.h"

int main(int count, char** words) {
  if (count < 3 || !std::string_view(words[1]).starts_with("--seed")) {
    std::cerr << "usage: sharding_sim --seeds N | --seed S\n";
    return 2;
  }
  const uint64_t number = std::strtoull(words[2], nullptr, 10);
  uint64_t seed = std::string_view(words[1]) == "--seeds" ? 0 : number;
  long commits = 0;
  do {
    namespace sim = pgquorum::sharding::sim;
    for (const sim::Outcome& outcome :
         {sim::Simulate(seed), sim::SimulateSnapshots(seed), sim::SimulateStandbys(seed)}) {
      if (!outcome.violation.empty()) {
        std::cout << "seed " << seed << ": " << outcome.violation << "\n";
        return 1;
      }
      commits += outcome.commits;
    }
  } while (++seed < number);
  std::cout << commits << " commits\n";
  return 0;
}
