// The router's ports that another program has. They follow the Counters in a message of
// Topic::kCounters: an older server ignores them, and an older router sends none.
#pragma once

#include <algorithm>
#include <optional>
#include <string_view>
#include <tuple>

#include "router/control.h"

namespace pgquorum::router {

struct TakenPorts {
  bool port = false;
  bool read_port = false;
  static auto Fields(auto& v) { return std::tie(v.port, v.read_port); }
};

inline TakenPorts TakenPortsAfterCounters(std::string_view bytes) {
  const std::optional<Counters> counters = Decode<Counters>(bytes);
  bytes.remove_prefix(counters ? std::min(Encode(*counters).size(), bytes.size()) : bytes.size());
  return Decode<TakenPorts>(bytes).value_or(TakenPorts());
}

}  // namespace pgquorum::router

#include "base/pure.h"
