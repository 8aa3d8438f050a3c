// What a node measures once a second and tells its peers. Plain data: it also lies in shared
// memory.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "cluster/stats/components.h"

namespace pgquorum::stats {

inline constexpr char kGossipTopic[] = "stats";
inline constexpr std::size_t kMaxLinks = 15;

// Of the machine, or of a control group whose limit is nearer. Rates are means over kRateWindow.
struct HostLoad {
  int64_t cpu_permille = kUnknown;
  int64_t memory_used_bytes = kUnknown;  // without the cache that the kernel can drop
  int64_t memory_limit_bytes = kUnknown;
  // The fullest of the file systems of the data directory, pg_wal and the state directory.
  int64_t disk_used_bytes = kUnknown;
  int64_t disk_total_bytes = kUnknown;
  int64_t disk_read_bytes_per_s = kUnknown;
  int64_t disk_written_bytes_per_s = kUnknown;
  int64_t network_received_bytes_per_s = kUnknown;
  int64_t network_sent_bytes_per_s = kUnknown;

  bool operator==(const HostLoad&) const = default;
};

// The connection to another member.
struct Link {
  int64_t peer = 0;  // Raft id
  bool connected = false;
  int64_t rtt_us = kUnknown;
  int64_t mean_rtt_us = kUnknown;  // of the last minute
  int64_t max_rtt_us = kUnknown;

  bool operator==(const Link&) const = default;
};

struct NodeStats : HostLoad {
  int64_t queries_per_min = kUnknown;
  int64_t query_p50_us = kUnknown;  // of the last minute
  int64_t query_p95_us = kUnknown;
  int64_t query_p99_us = kUnknown;
  int64_t connections = kUnknown;
  int64_t max_connections = kUnknown;

  int64_t wal_bytes_per_s = kUnknown;  // flushed by a primary, received by a standby
  // The rest is a standby's.
  int64_t replay_bytes_per_s = kUnknown;
  // For how long the primary has had WAL that this node has not received.
  int64_t receive_lag_ms = kUnknown;

  std::array<Link, kMaxLinks> link_slots;
  std::size_t link_count = 0;
  MemoryUsage memory;

  bool operator==(const NodeStats&) const = default;
  std::span<const Link> links() const { return {link_slots.data(), link_count}; }
};

std::string Encode(const NodeStats& stats);
// Nullopt for malformed bytes. What a newer version appends is ignored; what an older one lacks is
// unknown.
std::optional<NodeStats> DecodeNodeStats(std::string_view bytes);

// The highest Usage::percent() among the components that should never be full.
double FullestBoundPercent(const NodeStats& stats);

}  // namespace pgquorum::stats

#include "base/pure.h"
