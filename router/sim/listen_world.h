// A router's subscriptions between model clients and servers that crash, switch over, call a
// switchover off, and lose connections. A client must get every notification, or be told.
#pragma once

#include <cstdint>
#include <string>

namespace pgquorum::router::sim {

struct ListenResult {
  std::string violation;
  int lost_clients = 0;
  int switchovers = 0;
};

// Without `faults` there are only switchovers.
ListenResult RunListenWorld(uint64_t seed, bool faults);

}  // namespace pgquorum::router::sim
