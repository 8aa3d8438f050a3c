// router_sim --seeds N runs the seeds below N; --seed S runs one.
#include <cstdio>
#include <cstdlib>
#include <string_view>

#include "router/sim/listen_world.h"
#include "router/sim/world.h"

using namespace pgquorum::router::sim;

int main(int count, char** words) {
  const std::string_view option = count >= 3 ? words[1] : "";
  if (option != "--seeds" && option != "--seed") {
    std::fputs("usage: router_sim --seeds N | --seed S\n", stderr);
    return 2;
  }
  const uint64_t number = std::strtoull(words[2], nullptr, 10);
  const uint64_t end = option == "--seed" ? number + 1 : number;
  std::map<std::string, long> outcomes;
  for (uint64_t seed = option == "--seed" ? number : 0; seed < end; ++seed) {
    World world(seed, static_cast<Faults>(seed % 3));
    if (const std::string violation = world.Run() + RunListenWorld(seed, true).violation;
        !violation.empty()) {
      std::printf("seed %s: %s\n", std::to_string(seed).c_str(), violation.c_str());
      return 1;
    }
    for (const auto& [outcome, times] : world.outcomes()) {
      outcomes[outcome] += times;
    }
  }
  for (const auto& [outcome, times] : outcomes) {
    std::printf("%s: %ld\n", outcome.c_str(), times);
  }
  return 0;
}
