#include "bgworkers/consensus/tasks/alert_facts.h"

#include <algorithm>
#include <cmath>

#include "bgworkers/consensus/backup_gossip.h"
#include "bgworkers/consensus/recovery_objectives.h"
#include "bgworkers/consensus/tasks/discarded_commits.h"
#include "bgworkers/consensus/tasks/stale_feedback.h"
#include "bgworkers/consensus/tasks/taken_ports.h"
#include "cluster/failover/virtual_ip_state.h"
#include "bgworkers/consensus/wall_clock.h"
#include "monitoring/alerts/alert.h"
#include "backup/archive/progress.h"
#include "cluster/failover/fence_records.h"
#include "cluster/failover/node_records.h"
#include "cluster/policy/health_policy.h"
#include "cluster/stats/node_stats.h"
#include "pgcommon/sharding_memory.h"
#include "pgcommon/stats_memory.h"

namespace pgquorum::consensus {
namespace {

// A change of primary is a subject for this long after its end.
constexpr int64_t kFailoverWindowUs = 300'000'000;
constexpr failover::TimeNs kOldSiteFigures = 150'000 * failover::kMs;
constexpr std::size_t kMaxObservedFailovers = 16;

// Negative figures are unknown.
template <typename T>
alerts::Value Figure(T figure) {
  return figure < 0 ? alerts::Value() : std::round(static_cast<double>(figure) * 10) / 10;
}

const char* RoleSubject(const failover::ClusterState& cluster, const failover::Member& member) {
  if (!member.data()) {
    return "witness";
  }
  if (member.id == cluster.appointment().node) {
    return "primary";
  }
  return member.info.voting ? "standby" : "observer";
}

HealthVerdict VerdictForAlerts(const NodeState& state, const failover::Member& member,
                               bool judge_unheard) {
  const failover::PeerView* view = state.FindPeer(member.id);
  const HealthInputs inputs = {state.cluster, member.id,
                               view,          state.FindPeer(state.cluster.appointment().node),
                               state.Now(),   &state.peers};
  HealthVerdict verdict = JudgeHealth(inputs);
  // A machine without power refuses no connection, and the failover may have fenced it since.
  // Neither must hide that it is down.
  const Health work = JudgeWorkOnly(inputs);
  const bool heard = view != nullptr && view->report;
  const bool silent = work == Health::kUnknown && (heard || judge_unheard) &&
                      member.state == failover::MemberState::kActive;
  if (silent || work == Health::kFailed) {
    verdict.health = Health::kFailed;
    verdict.score = 0;
  }
  return verdict;
}

alerts::Instance ObserveNode(const NodeState& state, const failover::Member& member,
                             const HealthVerdict& verdict) {
  alerts::Instance node(member.info.name);
  node.Set("node.name", member.info.name);
  node.Set("node.role", std::string(RoleSubject(state.cluster, member)));
  node.Set("node.drained", failover::IsDrained(state.cluster, member.id));
  const std::string fence_failure = failover::FenceFailure(state.cluster, member.id);
  node.Set("node.fence_failed", !fence_failure.empty(), fence_failure);
  if (verdict.health != Health::kUnknown) {
    node.Set("node.status", std::string(NameOf(verdict.health)), verdict.reason);
  }
  node.Set("node.holds_back_vacuum", HoldsBackVacuum(state, member.info.name));
  node.Set("node.health_score", Figure(verdict.score), verdict.reason);
  const failover::NodeReport* report = state.FreshReport(member.id);
  if (report == nullptr) {
    return node;
  }
  const std::string taken_ports(state.Gossip(member.id, kTakenPortsTopic));
  node.Set("node.port_taken", !taken_ports.empty(), taken_ports);
  const std::string discarded(state.Gossip(member.id, kDiscardedCommitsTopic));
  node.Set("node.discarded_commits", !discarded.empty(), discarded);
  const failover::NodeReport* fresh = state.FreshReport(member.id);
  const std::string virtual_ip = fresh != nullptr ? VirtualIpProblem(state.cluster, *fresh) : "";
  node.Set("node.virtual_ip_failed", !virtual_ip.empty(), virtual_ip);
  if (member.data()) {
    const int64_t delay_ms = std::max<int64_t>(verdict.apply_delay_ms, 0);
    if (verdict.staleness_ms >= 0) {
      node.Set("replication.lag_ms", Figure(std::max<int64_t>(verdict.staleness_ms - delay_ms, 0)),
               verdict.reason);
    }
    node.Set("replication.lag_bytes", Figure(verdict.lag_bytes), verdict.reason);
    node.Set("node.disk_writable", report->wal_writable);
  }
  if (const std::optional<stats::NodeStats>& figures = verdict.stats) {
    node.Set("node.connections", Figure(figures->connections));
    node.Set("node.disk_used_percent",
             Figure(stats::Percent(figures->disk_used_bytes, figures->disk_total_bytes)));
    node.Set("node.memory_used_percent",
             Figure(stats::Percent(figures->memory_used_bytes, figures->memory_limit_bytes)));
    node.Set("memory.used_percent", Figure(stats::FullestBoundPercent(*figures)));
  }
  return node;
}

void ObserveArchive(const NodeState& state, alerts::Instance& cluster) {
  const std::optional<archive::Progress> progress = archive::ReadProgress(state.cluster.records());
  if (!progress) {
    return;
  }
  const uint64_t acknowledged = archive::ReadAcknowledgedGap(state.cluster.records());
  cluster.Set(
      "archive.gaps",
      Figure(std::count_if(progress->gaps.begin(), progress->gaps.end(),
                           [&](const archive::Gap& gap) { return gap.serial > acknowledged; })));
  const failover::Appointment& appointment = state.cluster.appointment();
  if (appointment.timeline == progress->history.timeline) {
    cluster.Set("archive.failing", !progress->problem.empty(), progress->problem);
  }
  const failover::NodeReport* primary = state.FreshReport(appointment.node);
  if (primary != nullptr && primary->history.end >= progress->position()) {
    cluster.Set("archive.pending_bytes",
                static_cast<double>(primary->history.end - progress->position()));
  }
}

void ObserveBackups(const NodeState& state, alerts::Instance& cluster) {
  const backup::BackupState backups(state.cluster.records());
  if (!backups.repository) {
    return;
  }
  const BackupHealth health = JudgeBackups(backups, state);
  cluster.Set("backup.failing", !health.problem.empty(), health.problem);
  if (health.last_backup_us != 0) {
    cluster.Set("backup.age_seconds",
                Figure(std::max<int64_t>(UnixMicroseconds() - health.last_backup_us, 0) /
                       backup::kSecondUs));
  }
}

void ObserveRecovery(const NodeState& state, alerts::Instance& cluster) {
  const RecoveryHealth health = JudgeRecovery(state);
  cluster.Set("regions.failing", Figure(health.failing_regions), health.region_problem);
  cluster.Set("regions.lag_ms", Figure(health.region_lag_ms));
  cluster.Set("dr.missed_objectives", Figure(health.missed_objectives), health.objective_problem);
}

void ObservePrimary(const NodeState& state, const char* topic,
                    std::initializer_list<const char*> subjects, alerts::Instance& cluster) {
  ByteReader in(state.Gossip(state.cluster.appointment().node, topic));
  for (const char* subject : subjects) {
    const int64_t figure = in.I64();
    cluster.Set(subject, Figure(in.ok() ? figure : -1));
  }
}

alerts::Instance ObserveChange(const failover::ClusterState& cluster,
                               const failover::HistoryEntry& entry, int64_t unix_us) {
  using failover::Reason;
  alerts::Instance change("epoch " + std::to_string(entry.epoch.number));
  const bool forced = entry.reason == Reason::kForced || entry.reason == Reason::kForceQuorum;
  const char* kind = forced ? "forced" : "automatic";
  const std::string note = "from " + cluster.NameOf(entry.from) +
                           (entry.to ? " to " + cluster.NameOf(entry.to) : "") + ": " +
                           (entry.detail.empty() ? failover::ToString(entry.reason) : entry.detail);
  const bool running = entry.outcome == failover::RequestOutcome::kPending;
  const bool done = entry.outcome == failover::RequestOutcome::kDone;
  const int64_t began_us = entry.outage_began_us != 0 ? entry.outage_began_us : entry.started_us;
  change.Set("failover.kind",
             std::string(entry.reason == Reason::kSwitchover ? "switchover" : kind));
  change.Set("failover.happened", done && entry.from != entry.to, note);
  change.Set("failover.failed", !running && !done, note);
  change.Set(
      "failover.recovery_time_ms",
      Figure(std::max<int64_t>((running ? unix_us : entry.finished_us) - began_us, 0) / 1000),
      note);
  return change;
}

void ObserveFailovers(const failover::ClusterState& cluster, std::vector<alerts::Instance>& out) {
  const int64_t unix_us = UnixMicroseconds();
  for (auto entry = cluster.history().rbegin(); entry != cluster.history().rend(); ++entry) {
    const bool recent = entry->outcome == failover::RequestOutcome::kPending ||
                        unix_us - entry->finished_us < kFailoverWindowUs;
    // A restart of the primary that needed no revoke has no reason.
    if (recent && entry->reason != failover::Reason::kNone && out.size() < kMaxObservedFailovers) {
      out.push_back(ObserveChange(cluster, *entry, unix_us));
    }
  }
  // A request that failed before its revoke is not in the history.
  for (const failover::FailoverRequest& request : cluster.requests()) {
    if (request.outcome == failover::RequestOutcome::kFailed && !request.epoch &&
        unix_us - request.verb.now_us < kFailoverWindowUs) {
      const bool planned = request.verb.kind == failover::RequestKind::kSwitchover;
      alerts::Instance& attempt =
          out.emplace_back("request " + alerts::IdText(request.verb.id.value()));
      attempt.Set("failover.kind", std::string(planned ? "switchover" : "forced"));
      attempt.Set("failover.happened", false, request.detail);
      attempt.Set("failover.failed", true, request.detail);
    }
  }
}

}  // namespace

std::string SiteGossip(failover::TimeNs now) {
  bool known = false;
  int64_t streams_down = 0;
  int64_t dead_letters = 0;
  int64_t lag_us = 0;
  for (const shared::SiteSlot& slot : shmem::AttachStats()->sites) {
    shared::SiteStats site;
    if (!slot.stats.Read(site) || site.database.empty()) {
      continue;
    }
    if (now - site.collected_ns > kOldSiteFigures) {
      return {};
    }
    known = true;
    for (const shared::PeerSiteStats& peer : std::span(site.peers).first(site.peer_count)) {
      streams_down += (peer.receiving > 0 ? 0 : 1) + (peer.sending > 0 ? 0 : 1);
      dead_letters += std::max<int64_t>(peer.dead_letters, 0);
      lag_us = std::max(lag_us, peer.lag_us);
    }
  }
  ByteWriter out;
  for (const int64_t figure : {streams_down, dead_letters, lag_us / 1000}) {
    out.I64(figure);
  }
  return known ? out.data() : std::string();
}

std::string ShardingGossip() {
  using Slot = sharding::CoordinatorSlot;
  ByteWriter out;
  for (const auto figure :
       {&Slot::unavailable_groups, &Slot::undecidable_branches, &Slot::failed_moves}) {
    out.I64(sharding::Shared().Sum(figure));
  }
  return sharding::Shared().Sum(&Slot::failed_moves) >= 0 ? out.data() : std::string();
}

alerts::Observation Observe(const NodeState& state, bool has_quorum, bool judge_unheard) {
  alerts::Observation seen;
  int healthy = 0;
  int failed = 0;
  for (const auto& [id, member] : state.cluster.members()) {
    const HealthVerdict verdict = VerdictForAlerts(state, member, judge_unheard);
    healthy += verdict.health == Health::kHealthy ? 1 : 0;
    failed += verdict.health == Health::kFailed ? 1 : 0;
    seen.nodes.push_back(ObserveNode(state, member, verdict));
  }
  const failover::Appointment& appointment = state.cluster.appointment();
  const failover::NodeReport* primary = state.FreshReport(appointment.node);
  seen.cluster.Set("cluster.has_quorum", has_quorum);
  seen.cluster.Set("cluster.has_primary", appointment.settled && !state.cluster.recruiting() &&
                                              primary != nullptr && primary->gate_open);
  seen.cluster.Set("cluster.failover_paused", !state.cluster.settings().automatic_failover);
  seen.cluster.Set("cluster.total_nodes", static_cast<double>(seen.nodes.size()));
  seen.cluster.Set("cluster.healthy_nodes", Figure(healthy));
  seen.cluster.Set("cluster.failed_nodes", Figure(failed));
  seen.cluster.Set("cluster.missing_copies", Figure(std::max<int64_t>(-state.SpareCopies(), 0)));
  if (state.cluster.IsPrimaryCluster()) {
    ObserveArchive(state, seen.cluster);
    ObserveBackups(state, seen.cluster);
  }
  ObserveRecovery(state, seen.cluster);
  ObservePrimary(state, kSiteTopic,
                 {"multimaster.streams_down", "multimaster.dead_letters", "multimaster.lag_ms"},
                 seen.cluster);
  ObservePrimary(
      state, kShardingTopic,
      {"sharding.unavailable_groups", "sharding.undecided_transactions", "sharding.failed_moves"},
      seen.cluster);
  ObserveFailovers(state.cluster, seen.failovers);
  return seen;
}

}  // namespace pgquorum::consensus
