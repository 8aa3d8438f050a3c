#include "pgcommon/pg.h"

extern "C" {
#include "utils/timestamp.h"
}

#include <algorithm>

#include "bgworkers/consensus/node/publisher.h"
#include "bgworkers/consensus/raft_metrics.h"
#include "cluster/failover/fence_records.h"
#include "cluster/failover/node_records.h"
#include "cluster/policy/health_policy.h"
#include "pgcommon/stats_memory.h"

namespace pgquorum::consensus {

using failover::kMs;
using failover::PeerView;
using failover::TimeNs;

namespace {

constexpr TimeNs kPublishInterval = 100 * kMs;

// Wall-clock time of a reading of this node's boot clock.
int64_t WallTime(TimeNs then, TimeNs now) {
  return then == 0 ? 0 : GetCurrentTimestamp() - (now - then) / 1000;
}

shared::MemberStatus StatusOf(Health health) {
  switch (health) {
    case Health::kHealthy:
      return shared::MemberStatus::kHealthy;
    case Health::kDegraded:
      return shared::MemberStatus::kDegraded;
    case Health::kFailed:
      return shared::MemberStatus::kFailed;
    case Health::kFenced:
      return shared::MemberStatus::kFenced;
    case Health::kDrained:
      return shared::MemberStatus::kDrained;
    case Health::kUnknown:
      break;
  }
  return shared::MemberStatus::kUnknown;
}

bool IsRecovering(const failover::NodeReport& report) {
  return report.pg == failover::PgState::kStarting ||
         (report.repair != failover::Repair::kNone &&
          report.repair != failover::Repair::kQuarantined);
}

void PublishStats(const HealthInputs& in, const HealthVerdict& verdict) {
  const auto& members = in.cluster.members();
  const auto index =
      static_cast<std::size_t>(std::distance(members.begin(), members.find(in.node)));
  shared::MemberStats out;
  out.raft_node_id = in.node.value();
  out.recovering = in.view != nullptr && in.view->report && IsRecovering(*in.view->report);
  out.fence_failed = !failover::FenceFailure(in.cluster, in.node).empty();
  out.score = verdict.score;
  out.parts = verdict.parts;
  out.staleness_ms = verdict.staleness_ms;
  out.apply_delay_ms = verdict.apply_delay_ms;
  if (verdict.stats) {
    out.measured = *verdict.stats;
  }
  if (verdict.staleness_ms >= 0 && in.node != in.cluster.appointment().node &&
      in.primary != nullptr && in.primary->report) {
    const failover::Lsn replayed = in.view->report->replay_lsn;
    out.replay_lag_bytes =
        static_cast<int64_t>(std::max(in.primary->report->history.end, replayed) - replayed);
  }
  shmem::AttachStats()->members[index].Publish(out);
}

}  // namespace

void Publisher::Step(TimeNs now, bool reported) {
  if (reported || now >= publish_due_ || published_index_ != node_.cluster().applied_index()) {
    publish_due_ = now + kPublishInterval;
    Publish(now);
  }
}

void Publisher::FillMember(shared::MemberView& out, const failover::Member& member,
                           TimeNs now) const {
  const failover::Rule& rule = node_.cluster().rule();
  const failover::Appointment& appointment = node_.cluster().appointment();
  auto found = node_.peers().find(member.id);
  const PeerView* view = found == node_.peers().end() ? nullptr : &found->second;
  auto primary = node_.peers().find(appointment.node);
  const HealthInputs inputs{node_.cluster(),
                            member.id,
                            view,
                            primary == node_.peers().end() ? nullptr : &primary->second,
                            now,
                            &node_.peers()};
  const HealthVerdict verdict = JudgeHealth(inputs);
  PublishStats(inputs, verdict);
  out.raft_node_id = member.id.value();
  out.name.Set(member.info.name);
  out.host.Set(member.info.listen_host);
  out.port = member.info.listen_port;
  out.raft_host.Set(member.info.raft_host);
  out.raft_port = member.info.raft_port;
  out.priority = static_cast<int32_t>(member.info.priority);
  out.data_voter = rule.IsVoter(member.id) ? 1 : 0;
  out.synchronous = rule.IsSync(member.id) ? 1 : 0;
  out.fenced = failover::IsFenced(node_.cluster(), member.id) ? 1 : 0;
  out.is_self = member.id == node_.self() ? 1 : 0;
  out.connected = out.is_self != 0 || (view != nullptr && view->connected) ? 1 : 0;
  out.status = StatusOf(verdict.health);
  out.health_score = verdict.score;
  out.lag_bytes = verdict.lag_bytes;
  out.lag_us = verdict.lag_ms < 0 ? -1 : verdict.lag_ms * 1000;
  out.reason.Set(verdict.reason);
  if (!member.data()) {
    out.role = shared::MemberRole::kWitness;
  } else {
    out.application_name.Set(failover::StandbyName(member.info.name, appointment.timeline));
    out.role = member.id == appointment.node && appointment.settled ? shared::MemberRole::kPrimary
               : member.info.voting                                 ? shared::MemberRole::kStandby
                                                                    : shared::MemberRole::kObserver;
  }
  bool leads =
      server_.facts().pg == failover::PgState::kPrimary ||
      (appointment.node == node_.self() && !node_.cluster().recruiting());  // or is about to
  if (leads && view != nullptr && view->report) {
    out.admission = static_cast<shared::Admission>(
        JudgeAdmission(node_.cluster(), server_.facts().history, &*view->report));
  }
  if (view == nullptr || !view->report) {
    return;
  }
  const failover::NodeReport& report = *view->report;
  out.streaming = report.receiver_running && !report.readiness.receiver_connecting ? 1 : 0;
  if (report.pending_restart) {
    out.pending_restart =
        *report.pending_restart ? shared::PendingRestart::kYes : shared::PendingRestart::kNo;
  }
  out.listener_failed = report.listener_ok ? 0 : 1;
  out.upstream_id = report.upstream.value();
  out.timeline = report.history.timeline.value();
  out.boot_id = report.boot.value();
  bool primary_now = report.pg == failover::PgState::kPrimary;
  out.replay_lsn = (primary_now ? report.history.end : report.replay_lsn).value();
  out.flush_lsn =
      (primary_now ? report.history.end : std::max(report.receive_lsn, report.replay_lsn)).value();
  out.pledge_generation = report.pledge_epoch.generation;
  out.pledge_number = report.pledge_epoch.number;
  out.last_seen_us = WallTime(view->received_at, now);
  out.started_us = out.last_seen_us - static_cast<int64_t>(report.uptime_s) * USECS_PER_SEC;
}

void Publisher::Publish(TimeNs now) {
  shared::NodeView view{};
  view.published_us = GetCurrentTimestamp();
  const std::shared_ptr<const raft::HostStatus> published = node_.raft_status();
  const raft::HostStatus& raft = *published;
  view.agent_state.Set(failover::ToString(agent_.state()));
  const std::string& waiting_for = coordinator_.waiting_for();
  view.coordinator_state.Set(
      raft.role == raft::Role::kLeader ? (waiting_for.empty() ? "idle" : waiting_for) : "");
  view.lease_deadline_ns = static_cast<uint64_t>(std::max<TimeNs>(0, lease_.deadline()));
  view.lease_renewals = lease_.renewals();
  view.lease_lapses = lease_.lapses();
  if (node_.cluster().created()) {
    const failover::Appointment& appointment = node_.cluster().appointment();
    const failover::Rule& rule = node_.cluster().rule();
    view.phase = node_.cluster().recruiting() ? shared::EpochPhase::kRevoked
                 : appointment.settled        ? shared::EpochPhase::kSettled
                                              : shared::EpochPhase::kAppointed;
    view.has_quorum = node_.State().HasQuorum() ? 1 : 0;
    view.timeline = appointment.timeline.value();
    view.epoch_generation = node_.cluster().highest_epoch().generation;
    view.epoch_number = node_.cluster().highest_epoch().number;
    view.rule_version = rule.version;
    view.required_acks = rule.n;
    view.sync_acks = rule.g;
    view.sync_generation = server_.list_generation();
    if (const failover::Member* primary = node_.cluster().FindMember(appointment.node);
        primary != nullptr && appointment.settled && !node_.cluster().recruiting()) {
      view.primary_id = primary->id.value();
      view.primary_name.Set(primary->info.name);
      view.primary_host.Set(primary->info.listen_host);
      view.primary_port = primary->info.listen_port;
    }
    const failover::Settings& settings = node_.cluster().settings();
    view.failover_paused = settings.automatic_failover ? 0 : 1;
    view.lease_duration_ms = static_cast<uint32_t>(settings.lease_duration / failover::kMs);
    for (const auto& [id, member] : node_.cluster().members()) {
      if (view.member_count == shared::kMaxMembers) {
        break;
      }
      shared::MemberView& out = view.members[view.member_count++];
      FillMember(out, member, now);
      out.raft_voter = raft.configuration.IsVoter(raft::NodeId(id.value())) ? 1 : 0;
    }
  }
  raft_metrics_ = RaftMetrics(raft, node_.machine().leader_changes(), raft_metrics_);
  shmem::PublishRaftMetrics(raft_metrics_);
  shmem::PublishNode(view);
  published_index_ = node_.cluster().applied_index();
}

}  // namespace pgquorum::consensus
