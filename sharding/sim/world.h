// Sessions, readers and resolvers on fibers, while messages are lost and every cluster fails over.
#pragma once

#include <cstdint>
#include <string>

namespace pgquorum::sharding::sim {

struct Outcome {
  std::string violation;  // empty: none
  int commits = 0;
  int reads = 0;
  int resolved = 0;
};

Outcome Simulate(uint64_t seed);

}  // namespace pgquorum::sharding::sim
