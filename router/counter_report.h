// The message of Topic::kCounters.
#pragma once

#include <cstdint>
#include <tuple>

#include "router/control.h"

namespace pgquorum::router {

// The router's ports that another program has.
struct TakenPorts {
  bool port = false;
  bool read_port = false;
  static auto Fields(auto& v) { return std::tie(v.port, v.read_port); }
};

struct SessionCounters {
  uint64_t listening_clients = 0;
  uint64_t notification_bytes = 0;  // that wait for their clients
  uint64_t lost_listeners = 0;
  uint64_t pending_outcomes = 0;
  uint64_t committed_outcomes = 0;
  uint64_t aborted_outcomes = 0;
  uint64_t unknown_outcomes = 0;
  uint64_t replays = 0;
  static auto Fields(auto& v) {
    return std::tie(v.listening_clients, v.notification_bytes, v.lost_listeners, v.pending_outcomes,
                    v.committed_outcomes, v.aborted_outcomes, v.unknown_outcomes, v.replays);
  }
};

struct CounterReport {
  Counters counters;
  Appended<TakenPorts> taken;
  Appended<SessionCounters> sessions;
  static auto Fields(auto& v) { return std::tie(v.counters, v.taken, v.sessions); }
};

// All zero if it cannot be read.
inline CounterReport DecodeCounters(std::string_view bytes) {
  return Decode<CounterReport>(bytes).value_or(CounterReport());
}

}  // namespace pgquorum::router

#include "base/pure.h"
