// What takes memory or disk space on a node, and its bound: the rows of system.memory_usage.
#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>

namespace pgquorum::stats {

// Every measurement is at least 0, or this.
inline constexpr int64_t kUnknown = -1;

// kUnknown unless both are known.
inline double Percent(int64_t used, int64_t total) {
  return used < 0 || total <= 0 ? kUnknown
                                : 100 * static_cast<double>(used) / static_cast<double>(total);
}

struct Usage {
  int64_t bytes = kUnknown;
  int64_t limit_bytes = kUnknown;
  int64_t entries = kUnknown;
  int64_t limit_entries = kUnknown;

  bool operator==(const Usage&) const = default;
  bool exists() const { return bytes >= 0 || entries >= 0; }
  // Of the nearer limit.
  double percent() const {
    return std::max(Percent(bytes, limit_bytes), Percent(entries, limit_entries));
  }
};

// Peers know a component by its position: only append.
enum class Component : uint8_t {
  kHost,
  kConsensusWorker,
  kRaftLog,
  kRaftUncommitted,
  kRaftMessages,
  kRaftProposals,
  kRaftWrites,
  kRecords,
  kJoinTokens,
  kFailoverHistory,
  kRequests,
  kNotifications,
  kMultimasterSpool,
  kMultimasterConflicts,
  kMultimasterPositions,
  kFusionCache,
  kFusionRedo,
};

struct ComponentInfo {
  const char* name;
  bool on_disk;
  bool may_be_full;  // in normal operation, so that it is no reason for an alert
  const char* at_limit;
};

inline constexpr auto kComponents = std::to_array<ComponentInfo>({
    {"host", false, false, "the kernel kills a process"},
    {"consensus_worker", false, false, ""},
    {"raft_log", true, true, "a snapshot replaces the oldest entries"},
    {"raft_uncommitted", false, false, "proposals are refused"},
    {"raft_message_queue", false, false, "messages are dropped and sent again"},
    {"raft_proposal_queue", false, false, "proposals are refused"},
    {"raft_write_queue", false, false, "entries are dropped and sent again"},
    {"records", false, false, "new records are refused"},
    {"join_tokens", false, false, "new tokens are refused"},
    {"failover_history", false, true, "the oldest entry is dropped"},
    {"request_queue", false, false, "commands are refused"},
    {"notification_queue", false, false, "notifications are dropped"},
    {"multimaster_spool", true, false, "the slowest site is parked"},
    {"multimaster_conflicts", true, true, "the oldest conflicts are deleted"},
    {"multimaster_applied_positions", false, true, "no further site can join"},
    {"fusion_cache", false, true, "pages are evicted"},
    {"fusion_redo", true, true, "a checkpoint begins"},
});
static_assert(kComponents.size() == static_cast<std::size_t>(Component::kFusionRedo) + 1);

struct MemoryUsage {
  std::array<Usage, kComponents.size()> components;

  bool operator==(const MemoryUsage&) const = default;
  Usage& operator[](Component which) { return components[static_cast<std::size_t>(which)]; }
};

}  // namespace pgquorum::stats

#include "base/pure.h"
