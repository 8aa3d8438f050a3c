// Once a second: measures this node, and tells the peers and shared memory.
#include <algorithm>
#include <deque>
#include <map>
#include <numeric>

#include "bgworkers/consensus/backup_gossip.h"
#include "bgworkers/consensus/host_probe.h"
#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/recovery_objectives.h"
#include "bgworkers/consensus/task.h"
#include "backup/archive/progress.h"
#include "cluster/stats/lag_tracker.h"
#include "raftlog/runtime/host.h"
#include "transport/transport.h"

#include "pgcommon/shmem.h"
#include "pgcommon/stats_memory.h"

extern "C" {
#include "miscadmin.h"
#include "utils/timestamp.h"
}

namespace pgquorum::consensus {
namespace {

using failover::TimeNs;
using stats::Component;

constexpr std::size_t kRoundTripsKept = 60;

int64_t Signed(uint64_t number) {
  return static_cast<int64_t>(number);
}

stats::Usage Entries(uint64_t used, uint64_t limit) {
  return {.entries = Signed(used), .limit_entries = Signed(limit)};
}

void MeasureRaft(const raft::HostStatus& raft, stats::MemoryUsage& memory) {
  const raft::HostOptions limits;
  const raft::Options& options = raft.options;
  const uint64_t last = raft.last.value();
  memory[Component::kRaftLog] = {
      .bytes = Signed(raft.log.bytes),
      .entries = Signed(last + 1 - raft.first.value()),
      .limit_entries = options.snapshot_entries == 0
                           ? stats::kUnknown
                           : Signed(options.snapshot_entries + options.retain_entries)};
  memory[Component::kRaftUncommitted] =
      Entries(last - std::min(last, raft.commit.value()), options.max_uncommitted_entries);
  memory[Component::kRaftMessages] = Entries(raft.queued_messages, limits.max_queued_messages);
  memory[Component::kRaftProposals] = Entries(raft.queued_proposals, limits.max_queued_proposals);
  memory[Component::kRaftWrites] = {Signed(raft.unwritten_bytes),
                                    Signed(limits.max_unwritten_bytes),
                                    Signed(raft.unwritten_batches)};
}

stats::MemoryUsage MeasureMemory(const NodeState& state, const HostReading& host) {
  using failover::ClusterState;
  const ClusterState& cluster = state.cluster;
  stats::MemoryUsage memory;
  memory[Component::kHost] = {host.load.memory_used_bytes, host.load.memory_limit_bytes};
  memory[Component::kConsensusWorker] = {host.worker_bytes};
  MeasureRaft(*state.raft, memory);
  memory[Component::kRecords] =
      Entries(cluster.records().Count(), failover::RecordStore::kMaxRecords);
  memory[Component::kJoinTokens] = Entries(cluster.tokens().size(), ClusterState::kMaxTokens);
  memory[Component::kFailoverHistory] =
      Entries(cluster.history().size(), ClusterState::kMaxHistory);
  const auto requests = std::ranges::count_if(shmem::Attach()->requests.slots, [](auto& slot) {
    return slot.state.load() != static_cast<uint32_t>(shared::SlotState::kFree);
  });
  memory[Component::kRequests] = {.entries = requests, .limit_entries = shared::kRequestSlots};
  shmem::ReadFeatureUsage(memory);
  return memory;
}

// Only what ended since the server's start is counted, or replaying the Raft log would look like a
// series of failovers.
void CountFailovers(const NodeState& state, shared::WorkerStats& out) {
  const int64_t started_us =
      timestamptz_to_time_t(shmem::Attach()->boot.started_us) * USECS_PER_SEC;
  for (const failover::HistoryEntry& entry : state.cluster.history()) {
    if (entry.outcome != failover::RequestOutcome::kDone || !entry.from || entry.from == entry.to) {
      continue;
    }
    const int64_t began_us = entry.outage_began_us != 0 ? entry.outage_began_us : entry.started_us;
    out.last_failover_us = entry.finished_us;
    out.last_failover_duration_us = entry.finished_us - began_us;
    if (entry.finished_us >= started_us) {
      out.promotions += entry.to == state.self ? 1 : 0;
      out.demotions += entry.from == state.self ? 1 : 0;
    }
  }
}

void MeasureArchive(const NodeState& state, shared::WorkerStats& out) {
  const std::optional<archive::Progress> progress = archive::ReadProgress(state.cluster.records());
  if (!progress) {
    return;
  }
  const failover::Appointment& appointment = state.cluster.appointment();
  const bool active = appointment.settled && appointment.timeline == progress->history.timeline;
  out.archive_working = active && progress->problem.empty() ? 1 : 0;
  const failover::NodeReport* primary = state.FreshReport(appointment.node);
  if (primary != nullptr && primary->history.end >= progress->position()) {
    out.archive_pending_bytes = Signed(primary->history.end - progress->position());
  }
  out.archive_last_us = progress->last_archived_us == 0 ? -1 : progress->last_archived_us;
  const uint64_t acknowledged = archive::ReadAcknowledgedGap(state.cluster.records());
  out.archive_open_gaps = std::ranges::count_if(
      progress->gaps, [&](const archive::Gap& gap) { return gap.serial > acknowledged; });
}

void MeasureBackups(const NodeState& state, shared::WorkerStats& out) {
  const backup::BackupState backups(state.cluster.records());
  if (backups.repository) {
    const BackupHealth health = JudgeBackups(backups, state);
    out.backup_working = health.problem.empty() ? 1 : 0;
    out.backup_last_us = health.last_backup_us == 0 ? -1 : health.last_backup_us;
    out.backup_pending_jobs = health.pending_jobs;
  }
}

void MeasureRecovery(const NodeState& state, shared::WorkerStats& out) {
  const RecoveryHealth health = JudgeRecovery(state);
  out.region_lag_us = std::max<int64_t>(health.region_lag_ms * 1000, -1);
  out.failing_regions = health.failing_regions;
  out.missed_objectives = health.missed_objectives;
}

class StatsTask : public Task {
 public:
  TimeNs Step(const NodeState& state, TaskHost& host) override {
    const TimeNs now = state.Now();
    if (now < due_) {
      return due_;
    }
    const HostReading reading = host_.Poll(now, host.state_directory());
    stats::NodeStats measured;
    shared::WorkerStats counted;
    static_cast<stats::HostLoad&>(measured) = reading.load;
    measured.memory = MeasureMemory(state, reading);
    measured.connections = host.server().postgres().client_backends;
    measured.max_connections = MaxConnections;
    MeasureQueries(now, measured);
    MeasureReplication(state, host.server().postgres(), measured);
    MeasureLinks(state, measured, counted);
    host.Gossip(stats::kGossipTopic, stats::Encode(measured));
    // While a restarted worker replays the Raft log, its predecessor's numbers stay.
    if (state.current) {
      CountFailovers(state, counted);
      MeasureArchive(state, counted);
      MeasureBackups(state, counted);
      MeasureRecovery(state, counted);
      shmem::AttachStats()->worker.Publish(counted);
    }
    due_ = now + stats::kSecondNs;
    return due_;
  }

 private:
  void MeasureQueries(TimeNs now, stats::NodeStats& out) {
    const stats::LatencyCounts total = shmem::ReadLatency();
    out.queries_per_min = queries_.Rounded(now, 60 * Signed(total.Count()));
    const stats::LatencyCounts recent = latency_.Update(now, total);
    out.query_p50_us = recent.QuantileUs(0.50);
    out.query_p95_us = recent.QuantileUs(0.95);
    out.query_p99_us = recent.QuantileUs(0.99);
  }

  void MeasureReplication(const NodeState& state, const PostgresFacts& postgres,
                          stats::NodeStats& out) {
    const TimeNs now = state.Now();
    const failover::Member* member = state.cluster.FindMember(state.self);
    const failover::NodeReport* own = state.FreshReport(state.self);
    if (own == nullptr || member == nullptr || !member->data() || !own->history.end) {
      return;
    }
    if (!postgres.in_recovery) {
      out.wal_bytes_per_s = wal_.Rounded(now, Signed(own->history.end.value()));
      return;
    }
    const uint64_t replayed = own->history.end.value();
    const uint64_t received = std::max(own->receive_lsn.value(), replayed);
    out.wal_bytes_per_s = wal_.Rounded(now, Signed(received));
    out.replay_bytes_per_s = replay_.Rounded(now, Signed(replayed));
    const failover::NodeId primary_id = state.cluster.appointment().node;
    const failover::PeerView* primary = state.FindPeer(primary_id);
    if (primary == nullptr || !primary->report) {
      return;
    }
    lag_.NotePrimary(primary->received_at, primary->report->history.end.value());
    lag_.Forget(received);
    // A primary that is not heard from may have gone on.
    const int64_t silence_ms =
        state.FreshReport(primary_id) == nullptr ? primary->Age(now) / failover::kMs : 0;
    out.receive_lag_ms = std::max(lag_.LagMs(now, received), silence_ms);
  }

  void MeasureLinks(const NodeState& state, stats::NodeStats& out, shared::WorkerStats& counted) {
    std::map<uint64_t, std::deque<int64_t>> round_trips;
    for (const transport::PeerCounters& peer : state.transport->counters().peers) {
      if (state.cluster.FindMember(failover::NodeId(peer.peer)) == nullptr ||
          out.link_count == stats::kMaxLinks) {
        continue;
      }
      counted.links[out.link_count] = {peer.peer, peer.disconnects + peer.attempts_failed,
                                       peer.bytes_sent, peer.bytes_received, peer.raft_dropped};
      stats::Link& link = out.link_slots[out.link_count++];
      link = {Signed(peer.peer), peer.connected};
      if (!peer.connected || peer.rtt_us == 0) {
        continue;
      }
      std::deque<int64_t>& kept = round_trips[peer.peer] = std::move(round_trips_[peer.peer]);
      if (kept.size() == kRoundTripsKept) {
        kept.pop_front();
      }
      link.rtt_us = kept.emplace_back(Signed(peer.rtt_us));
      link.mean_rtt_us = std::reduce(kept.begin(), kept.end()) / Signed(kept.size());
      link.max_rtt_us = std::ranges::max(kept);
    }
    round_trips_ = std::move(round_trips);
  }

  TimeNs due_ = 0;
  HostProbe host_;
  stats::LatencyWindow latency_;
  stats::LagTracker lag_;
  stats::Rate queries_;
  stats::Rate wal_;
  stats::Rate replay_;
  std::map<uint64_t, std::deque<int64_t>> round_trips_;  // by connected peer
};

const RegisteredTask<StatsTask> kStatsTask;

}  // namespace
}  // namespace pgquorum::consensus
