// The limits of the HTTP server, and what it counts since the gateway started.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string_view>
#include <utility>

namespace pgquorum::http {

// Request line and headers together.
inline constexpr std::size_t kMaxHeaderBytes = 8192;
// One more connection, or more unsent response bodies, close the longest-waiting connection.
inline constexpr std::size_t kMaxConnections = 512;
inline constexpr std::size_t kMaxUnsentBytes = std::size_t{16} << 20;
// For sending a whole request, and again for reading the response. Not a round number: an idle
// connection would else close just as a client that polls every 5 or 10 seconds uses it again.
inline constexpr int64_t kClientTimeoutNs = 8'000'000'000;

struct Counters {
  // By path and status code. Unknown paths count as "other", so clients cannot add keys.
  std::map<std::pair<std::string_view, int>, uint64_t> responses;
  uint64_t connections_accepted = 0;
  uint64_t connections_open = 0;
  uint64_t connections_evicted = 0;
  uint64_t connections_timed_out = 0;
  uint64_t scrapes = 0;
  uint64_t last_scrape_us = 0;  // time to render it
  uint64_t last_scrape_bytes = 0;
};

}  // namespace pgquorum::http

#include "base/pure.h"
