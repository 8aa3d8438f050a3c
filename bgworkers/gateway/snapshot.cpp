#include "bgworkers/gateway/snapshot.h"

#include "bgworkers/gateway/router_counters.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "replication/walreceiver.h"
#include "storage/spin.h"
#include "utils/guc.h"
#include "utils/timestamp.h"
}

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>

#include "cluster/failover/pair_state.h"
#include "cluster/policy/probe_policy.h"
#include "pgcommon/cluster_summary.h"
#include "pgcommon/compat.h"
#include "pgcommon/postmaster.h"
#include "pgcommon/shmem.h"
#include "pgcommon/stats_memory.h"
#include "pgcommon/version.h"

namespace pgquorum::gateway {
namespace {

// As for the SQL views (extension/api/cluster.h).
constexpr uint64_t kWorkerSilenceNs = 5'000'000'000;

static_assert(static_cast<int>(http::Role::kObserver) ==
              static_cast<int>(shared::MemberRole::kObserver));
static_assert(static_cast<int>(http::Health::kDrained) ==
              static_cast<int>(shared::MemberStatus::kDrained));

int64_t UnixTime(TimestampTz time) {
  return time == 0 ? 0 : time + (POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * USECS_PER_DAY;
}

// The first 4 kB; empty after an error.
std::string ReadSmallFile(const std::string& path) {
  const int fd = open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (fd < 0) {
    return "";
  }
  std::array<char, 4096> text;
  const ssize_t size = std::max<ssize_t>(0, read(fd, text.data(), text.size()));
  close(fd);
  return {text.data(), static_cast<std::size_t>(size)};
}

bool PostmasterIsFrozen() {
  return consensus::IsStopped(ReadSmallFile("/proc/" + std::to_string(PostmasterPid) + "/stat"));
}

void ReadServer(http::Node& node) {
  node.version = kVersion;
  node.server_version = atoi(GetConfigOption("server_version_num", false, false));
  node.system_identifier = GetSystemIdentifier();
  node.now_us = UnixTime(GetCurrentTimestamp());
  node.started_us = UnixTime(PgStartTime);
  node.stopping = pg::PostmasterIsStopping();
  node.in_recovery = RecoveryInProgress();
  node.running = !node.in_recovery || HotStandbyActive();
  if (!node.in_recovery) {
    node.flush_lsn = node.replay_lsn = GetFlushRecPtr(&node.timeline);
    return;
  }
  node.replay_lsn = GetXLogReplayRecPtr(&node.timeline);
  node.replayed_at_us = UnixTime(GetLatestXTime());
  node.replay_paused = GetRecoveryPauseState() != RECOVERY_NOT_PAUSED;
  SpinLockAcquire(&WalRcv->mutex);
  node.streaming = WalRcv->walRcvState == WALRCV_STREAMING && WalRcv->ready_to_display;
  node.upstream_lsn = WalRcv->latestWalEnd;
  node.flush_lsn = std::max(WalRcv->flushedUpto, node.replay_lsn);
  SpinLockRelease(&WalRcv->mutex);
}

void ReadFusion(http::Node& node) {
  shared::FusionStats stats;
  if (shmem::AttachStats()->fusion.Read(stats) && stats.instances > 0 && stats.open >= 0) {
    node.fusion = {
        stats.open == 1,     stats.instances,      stats.evicted,        stats.recovering,
        stats.hits,          stats.misses,         stats.pages_received, stats.pages_sent,
        stats.transfer_us,   stats.past_images,    stats.remastered,     stats.deadlocks,
        stats.messages_sent, stats.unacknowledged, stats.global_locks,   stats.lock_waits};
  }
}

// The conditions of the commit hook (extension/member/commit_gate.cpp) and of the login hook.
void ReadGate(const shared::Gate& gate, http::Node& node) {
  node.gate_open = gate.open.load() != 0 && shmem::BootTimeNs() < gate.lease_deadline_ns.load() &&
                   (gate.required_acks.load() == 0 || compat::SyncStandbysDefined());
  node.admits_clients = gate.admit.load() == static_cast<uint32_t>(shared::Admit::kClients);
  const auto refuses = [refusals = gate.refusals.load()](shared::Refusal reason) {
    return (refusals & static_cast<uint32_t>(reason)) != 0;
  };
  node.fenced = refuses(shared::Refusal::kFenced);
  node.drained = refuses(shared::Refusal::kDrained);
  node.refuses_follower_reads = refuses(shared::Refusal::kNoFollowerReads);
}

void ReadWorker(const shared::Root& root, http::Node& node) {
  const uint64_t heard = std::max(root.worker.alive_ns.load(), root.boot.started_ns);
  const bool silent = shmem::BootTimeNs() - heard >= kWorkerSilenceNs;
  node.worker_alive = root.worker.pid.load() != 0 && !silent;
  node.worker_hangs = root.boot.mode == shared::Mode::kMember && silent;
}

std::string MemberName(const shared::NodeView& view, uint64_t id) {
  for (const shared::MemberView& member : view.members) {
    if (id != 0 && member.raft_node_id == id) {
      return std::string(member.name.view());
    }
  }
  return "";
}

// Of a worker that does not answer, only the configuration is still believed.
http::Member ReadMember(const shared::NodeView& view, const shared::MemberView& from, bool fresh) {
  http::Member member;
  member.name = from.name.view();
  member.host = from.host.view();
  member.port = from.port;
  member.role = static_cast<http::Role>(from.role);
  member.synchronous = from.synchronous != 0 && view.sync_acks > 0;
  member.application_name = from.application_name.view();
  member.timeline = from.timeline;
  member.flush_lsn = from.flush_lsn;
  member.replay_lsn = from.replay_lsn;
  if (!fresh) {
    member.reason = "this node's consensus worker does not answer";
    return member;
  }
  member.health = static_cast<http::Health>(from.status);
  member.reason = from.reason.view();
  if (from.health_score >= 0) {
    member.health_score = from.health_score;
  }
  if (member.health == http::Health::kUnknown || member.health == http::Health::kFailed) {
    return member;
  }
  member.pending_restart = from.pending_restart == shared::PendingRestart::kYes;
  member.streaming = from.streaming != 0;
  member.upstream = member.streaming ? MemberName(view, from.upstream_id) : "";
  member.follows_partner =
      member.streaming && failover::IsPartnerNode(failover::NodeId(from.upstream_id));
  if (from.lag_us >= 0) {
    member.lag_ms = from.lag_us / 1000;
  }
  return member;
}

// Copies only what has changed.
template <typename T>
const T& LastPublished(const shared::SeqLocked<T>& source) {
  static T copy;
  static uint64_t copied = 0;
  if (const uint64_t sequence = source.sequence(); sequence != copied && source.Read(copy)) {
    copied = sequence;
  }
  return copy;
}

void ReadCluster(const shared::Root& root, http::Node& node) {
  const shared::NodeView& view = LastPublished(root.node);
  const shared::RaftMetricsView& raft = LastPublished(root.raft_metrics);
  node.failover_paused = view.failover_paused != 0;
  node.primary = view.primary_name.view();
  node.required_acks = view.required_acks;
  node.coordinator_state = view.coordinator_state.view();
  const shared::ClusterSummary summary = shared::Summarize(view, node.worker_alive);
  node.cluster_status = summary.state;
  node.has_quorum = summary.has_quorum;
  node.term = raft.numbers.term;
  node.raft_leader = node.worker_alive ? MemberName(view, raft.state.leader_id) : "";
  for (const shared::MemberView& member : shared::MembersOf(view)) {
    node.members.push_back(ReadMember(view, member, node.worker_alive));
    if (member.is_self != 0) {
      node.listener_failed = member.listener_failed != 0;
      node.streaming = node.streaming && member.streaming != 0;
    }
  }
}

// A standalone server is a cluster of one.
void DescribeStandalone(http::Node& node) {
  node.standalone = node.admits_clients = true;
  node.gate_open = !node.in_recovery;
  node.cluster = cluster_name[0] == '\0' ? "standalone" : cluster_name;
  node.name = node.name.empty() ? node.cluster : node.name;
  node.primary = node.in_recovery ? "" : node.name;
  http::Member& self = node.members.emplace_back();
  self.name = node.name;
  self.host = ListenAddresses;
  self.port = static_cast<uint32_t>(PostPortNumber);
  self.role = node.in_recovery ? http::Role::kStandby : http::Role::kPrimary;
  self.streaming = node.streaming;
  self.timeline = node.timeline;
  self.flush_lsn = node.flush_lsn;
  self.replay_lsn = node.replay_lsn;
  const bool well = !node.in_recovery || node.streaming;
  self.health = well ? http::Health::kHealthy : http::Health::kDegraded;
  node.cluster_status = well ? "healthy" : "degraded";
  self.reason = well ? "" : "it does not stream from a primary";
  // No consensus worker checks the listener here.
  node.listener_failed = PostmasterIsFrozen();
  if (node.listener_failed) {
    self.health = http::Health::kFailed;
    node.cluster_status = "down";
    self.reason = "its listener does not answer";
  }
}

}  // namespace

http::Node ReadNode() {
  const shared::Root& root = *shmem::Attach();
  http::Node node;
  node.name = root.boot.node_name.view();
  ReadServer(node);
  if (root.boot.mode == shared::Mode::kStandalone) {
    DescribeStandalone(node);
    return node;
  }
  node.cluster = root.boot.cluster_name.view();
  node.witness = root.boot.witness != 0;
  if (root.boot.mode == shared::Mode::kClosed) {
    node.closed_reason = root.boot.closed_reason.view();
  }
  ReadGate(root.gate, node);
  ReadWorker(root, node);
  ReadCluster(root, node);
  ReadFusion(node);
  node.router = ReadRouterCounters();
  return node;
}

uint64_t AppliedIndex() {
  return LastPublished(shmem::Attach()->raft_metrics).numbers.applied_index;
}

}  // namespace pgquorum::gateway
