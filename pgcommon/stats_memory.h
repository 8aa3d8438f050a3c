// Measurements in shared memory, for the SQL views and for /metrics. Nothing depends on them, so
// they lie apart from pgcommon/shared_state.h. Conventions are those of cluster/stats: -1 is
// unknown.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>

#include "cluster/stats/health_score.h"
#include "cluster/stats/latency.h"
#include "cluster/stats/node_stats.h"
#include "pgcommon/shared_state.h"

#include "pgcommon/pg.h"

namespace pgquorum::shared {

// Backends add to one of several, so that they rarely meet in a cache line.
struct alignas(64) LatencyShard {
  std::array<std::atomic<uint64_t>, stats::kLatencyBuckets> buckets;
  std::atomic<uint64_t> sum_us;
};

// What the consensus worker knows of a member.
struct MemberStats {
  uint64_t raft_node_id = 0;
  bool recovering = false;  // by its last report it starts, or is being rewound or copied
  bool fence_failed = false;
  int32_t score = -1;
  stats::HealthParts parts;
  int64_t staleness_ms = -1;  // see HealthVerdict
  int64_t apply_delay_ms = -1;
  int64_t replay_lag_bytes = -1;
  stats::NodeStats measured;
};

struct LinkCounters {
  uint64_t peer;
  uint64_t errors;  // lost connections, and failed attempts to connect
  uint64_t bytes_sent;
  uint64_t bytes_received;
  uint64_t frames_dropped;
};

// What the consensus worker counts and does not tell its peers. Times are microseconds since 1970.
struct WorkerStats {
  std::array<LinkCounters, stats::kMaxLinks> links{};  // unused: peer 0
  int64_t promotions = 0;                              // of this node, since its server started
  int64_t demotions = 0;
  int64_t last_failover_us = -1;
  int64_t last_failover_duration_us = -1;
  int64_t archive_working = -1;  // all unknown if the cluster does not archive
  int64_t archive_pending_bytes = -1;
  int64_t archive_last_us = -1;
  int64_t archive_open_gaps = -1;
  int64_t backup_working = -1;  // all unknown without a backup repository
  int64_t backup_last_us = -1;
  int64_t backup_pending_jobs = -1;
  int64_t region_lag_us = -1;
  int64_t failing_regions = -1;
  int64_t missed_objectives = -1;
};

struct AlertCounters {
  std::atomic<uint64_t> rules;
  std::atomic<uint64_t> pending;
  std::atomic<uint64_t> firing;
  std::atomic<uint64_t> queued;  // notifications
  std::atomic<uint64_t> queue_limit;
  std::atomic<uint64_t> sent;
  std::atomic<uint64_t> failed;
  std::atomic<uint64_t> dropped;
};

struct FusionStats {
  int64_t open = -1;
  stats::Usage cache;
  stats::Usage redo;  // since the last checkpoint
  int64_t dirty_pages = -1;
  int64_t hits = -1;
  int64_t misses = -1;
  int64_t evictions = -1;
  int64_t pages_written = -1;
  int64_t redo_records = -1;
  int64_t redo_flushes = -1;
  int64_t checkpoints = -1;
  int64_t freeze_age = -1;
  // Of an instance of a cluster.
  int64_t instances = -1;
  int64_t evicted = -1;
  int64_t recovering = -1;
  int64_t pages_received = -1;
  int64_t transfer_us = -1;         // for all of them
  int64_t recent_transfer_us = -1;  // for one, since the last measurement
  int64_t pages_sent = -1;
  int64_t past_images = -1;
  int64_t remastered = -1;
  int64_t deadlocks = -1;
  int64_t global_locks = -1;
  int64_t lock_waits = -1;
  int64_t recovery_overdue = -1;
  int64_t messages_sent = -1;
  int64_t unacknowledged = -1;
  int64_t queued_calls = -1;
  int64_t refused_calls = -1;
  int64_t notification_losses = -1;
};

// Another site of a multi-master group; see system.replication_peers.
struct PeerSiteStats {
  int64_t site_id;
  int64_t receiving;
  int64_t sending;
  int64_t parked;
  int64_t transactions;
  int64_t dead_letters;
  int64_t unacknowledged_bytes;
  int64_t sent_bytes;
  int64_t lag_us;
  int64_t clock_skew_ms;
};

// A database that is a site; see system.replication_totals.
struct SiteStats {
  Name database;  // empty: it is in no group
  int64_t collected_ns;
  int64_t row_changes;
  int64_t conflicts_detected;
  int64_t conflicts_resolved;
  int64_t quorum_writes;
  int64_t quorum_writes_missed;
  int64_t write_delay_ms;
  stats::Usage spool;
  stats::Usage conflicts;
  stats::Usage positions;
  std::size_t peer_count;
  std::array<PeerSiteStats, 16> peers;
};

struct SiteSlot {
  std::atomic<uint64_t> owner;  // ListHash of the database's name; 0: free
  SeqLocked<SiteStats> stats;
};

// Each SeqLocked has one writer.
struct StatsMemory {
  std::size_t size;  // of this struct: tells a library of another version
  std::array<LatencyShard, 16> latency;
  std::array<SeqLocked<MemberStats>, kMaxMembers> members;  // in the order of NodeView::members
  SeqLocked<WorkerStats> worker;
  AlertCounters alerts;
  SeqLocked<FusionStats> fusion;
  std::array<SiteSlot, 32> sites;
  // Another program has the port.
  std::atomic<bool> http_port_taken;
  std::atomic<bool> fusion_port_taken;
};

}  // namespace pgquorum::shared

namespace pgquorum::shmem {

// Of the segment, and of the rendezvous variable through which every library finds it.
inline constexpr char kStatsName[] = "pgquorum stats";

// Never null: without the shared memory it is private memory that nobody else reads.
inline shared::StatsMemory* AttachStats() {
  static void** const variable = find_rendezvous_variable(kStatsName);
  auto* memory = static_cast<shared::StatsMemory*>(*variable);
  if (memory != nullptr && memory->size == sizeof(shared::StatsMemory)) {
    return memory;
  }
  // It is large, so only a process that needs it may touch it.
  static shared::StatsMemory substitute;
  return &substitute;
}

inline stats::LatencyCounts ReadLatency() {
  stats::LatencyCounts counts;
  for (const shared::LatencyShard& shard : AttachStats()->latency) {
    const uint64_t sum_us = shard.sum_us.load(std::memory_order_relaxed);
    counts.sum_us += sum_us;
    for (std::size_t i = 0; sum_us != 0 && i < stats::kLatencyBuckets; ++i) {
      counts.buckets[i] += shard.buckets[i].load(std::memory_order_relaxed);
    }
  }
  return counts;
}

// Of NodeView::members[index]; all unknown if it was not published.
inline shared::MemberStats ReadMemberStats(const shared::NodeView& view, std::size_t index) {
  shared::MemberStats member;
  const bool read = AttachStats()->members[index].Read(member);
  return read && member.raft_node_id == view.members[index].raft_node_id ? member
                                                                         : shared::MemberStats();
}

// Fills in the components of notifications, multi-master and fusion.
inline void ReadFeatureUsage(stats::MemoryUsage& memory) {
  using stats::Component;
  const shared::StatsMemory& all = *AttachStats();
  if (const uint64_t limit = all.alerts.queue_limit.load(); limit > 0) {
    memory[Component::kNotifications] = {.entries = static_cast<int64_t>(all.alerts.queued.load()),
                                         .limit_entries = static_cast<int64_t>(limit)};
  }
  if (shared::FusionStats fusion; all.fusion.Read(fusion)) {
    memory[Component::kFusionCache] = fusion.cache;
    memory[Component::kFusionRedo] = fusion.redo;
  }
  // Each database has bounds of its own, so the fullest counts.
  const auto keep_fuller = [](stats::Usage& kept, const stats::Usage& other) {
    kept = !kept.exists() || other.percent() > kept.percent() ? other : kept;
  };
  shared::SiteStats site{};
  for (const shared::SiteSlot& slot : all.sites) {
    if (slot.stats.Read(site) && !site.database.empty()) {
      keep_fuller(memory[Component::kMultimasterSpool], site.spool);
      keep_fuller(memory[Component::kMultimasterConflicts], site.conflicts);
      keep_fuller(memory[Component::kMultimasterPositions], site.positions);
    }
  }
}

}  // namespace pgquorum::shmem
