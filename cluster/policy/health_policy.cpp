#include "cluster/policy/health_policy.h"

#include <algorithm>
#include <array>
#include <string>
#include <utility>

#include "cluster/failover/commit_quorum.h"
#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/fence_records.h"
#include "cluster/failover/login_evidence.h"
#include "cluster/failover/virtual_ip_state.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/regions.h"
#include "cluster/failover/topology.h"

#include "base/pure.h"

namespace pgquorum::consensus {

using failover::NodeReport;
using failover::PgState;

namespace {

constexpr char kListenerDead[] = "its listener does not answer";
constexpr char kWalNotWritable[] =
    "its WAL cannot be written: the disk is full, refuses changes or hangs";

HealthVerdict Verdict(Health health, std::string reason) {
  HealthVerdict v;
  v.health = health;
  v.reason = std::move(reason);
  return v;
}

bool Fresh(const HealthInputs& in, const failover::PeerView& view) {
  return view.Age(in.now) <= kStaleHeartbeats * in.cluster.settings().heartbeat_interval;
}

std::optional<stats::NodeStats> StatsOf(const NodeReport& report) {
  const auto found = report.gossip.find(stats::kGossipTopic);
  return found == report.gossip.end() ? std::nullopt : stats::DecodeNodeStats(found->second);
}

// By its own word, or by that of the members that try it.
std::string Obstacle(const HealthInputs& in, const NodeReport& report) {
  return failover::Obstructed(report) || in.peers == nullptr
             ? report.readiness.obstacle
             : failover::WhyNoLogin(failover::WithoutRaft(in.cluster, *in.peers, in.now), in.node,
                                    failover::LoginNeed::kClientsToo);
}

// From the primary, or from another standby.
bool Streams(const HealthInputs& in, const NodeReport& report) {
  const failover::Appointment& appointment = in.cluster.appointment();
  const bool cascades = report.upstream && report.upstream_timeline == appointment.timeline;
  return report.receiver_running && !report.readiness.receiver_connecting &&
         (report.upstream == appointment.node || cascades);
}

// Replay waits for the apply delay, so the node is on schedule. After a restart or a failover
// PostgreSQL starts no receiver meanwhile.
bool WaitsForDelay(const NodeReport& report, const HealthVerdict& v) {
  return v.apply_delay_ms > 0 && report.readiness.replay_delayed;
}

void MeasureLag(const HealthInputs& in, const NodeReport& report, HealthVerdict& v) {
  const int64_t receive_lag_ms = StatsOf(report).value_or(stats::NodeStats()).receive_lag_ms;
  v.apply_delay_ms = failover::ApplyDelayMs(in.cluster, in.node);
  // Between rare commits the age of the last one exceeds the delay.
  const int64_t most_ms = WaitsForDelay(report, v) ? v.apply_delay_ms : INT64_MAX;
  const int64_t replay_lag_ms = std::min<int64_t>(report.replay_lag_ms, most_ms);
  if (receive_lag_ms >= 0 || Streams(in, report)) {
    v.staleness_ms = std::clamp(receive_lag_ms, replay_lag_ms, most_ms);
  }
  if (!Streams(in, report)) {
    return;
  }
  v.lag_ms = replay_lag_ms;
  if (in.primary != nullptr && in.primary->report && Fresh(in, *in.primary)) {
    failover::Lsn sent = in.primary->report->history.end;
    // Before anything was received in this start, the replay end is what is known to be on disk.
    failover::Lsn have = std::max(report.receive_lsn, report.replay_lsn);
    v.lag_bytes = sent > have ? static_cast<int64_t>(sent - have) : 0;
  }
}

HealthVerdict JudgePrimary(const HealthInputs& in, const NodeReport& report) {
  if (!in.cluster.appointment().settled) {
    return Verdict(Health::kDegraded, "the appointment is not settled yet");
  }
  if (!report.gate_open) {
    return Verdict(Health::kFenced, "it holds no lease, so it may not commit");
  }
  if (!report.listener_ok) {
    return Verdict(Health::kDegraded, kListenerDead);
  }
  if (!report.wal_writable) {
    return Verdict(Health::kDegraded, kWalNotWritable);
  }
  const std::string obstacle = Obstacle(in, report);
  HealthVerdict v = Verdict(obstacle.empty() ? Health::kHealthy : Health::kDegraded, obstacle);
  v.lag_bytes = 0;
  v.lag_ms = 0;
  v.staleness_ms = 0;
  return v;
}

HealthVerdict JudgeStandby(const HealthInputs& in, const NodeReport& report) {
  HealthVerdict v = Verdict(Health::kDegraded, "");
  const failover::Appointment& appointment = in.cluster.appointment();
  MeasureLag(in, report, v);
  if (report.repair != failover::Repair::kNone) {
    v.reason = failover::ToString(report.repair);
    v.reason += report.detail.empty() ? "" : ": " + report.detail;
  } else if (std::string obstacle = Obstacle(in, report); !obstacle.empty()) {
    v.reason = std::move(obstacle);
  } else if (!report.listener_ok) {
    v.reason = kListenerDead;
  } else if (!report.wal_writable) {
    v.reason = kWalNotWritable;
  } else if (report.readiness.replay_paused) {
    v.reason = "replay is paused";
  } else if (!appointment.settled) {
    v.reason = "the cluster has no settled primary";
  } else if (!Streams(in, report) && !WaitsForDelay(report, v)) {
    v.reason = "it does not stream from the primary";
  } else if (report.receive_timeline != appointment.timeline && !WaitsForDelay(report, v)) {
    v.reason = "it has not received the primary's timeline yet";
  } else {
    v.parts.replication = stats::JudgeLag(v.staleness_ms - v.apply_delay_ms);
    if (v.lag_ms - v.apply_delay_ms > kHealthyLagMs) {
      v.reason = "replay is more than two seconds behind";
      v.reason += report.detail.starts_with(kReplayHeld) ? ": " + report.detail : "";
    } else if (v.lag_bytes > kHealthyLagBytes) {
      v.reason = "it lacks more than 16 MB of the primary's WAL";
    } else {
      v.health = Health::kHealthy;
    }
  }
  return v;
}

HealthVerdict JudgeWork(const HealthInputs& in) {
  const failover::Member* member = in.cluster.FindMember(in.node);
  if (member == nullptr || in.view == nullptr || !in.view->report) {
    return Verdict(Health::kUnknown, "no report was received");
  }
  if (in.view->listener_refused && in.view->reset_at != 0) {
    return Verdict(Health::kFailed, "its server is not running");
  }
  if (!Fresh(in, *in.view)) {
    return Verdict(Health::kUnknown, "its reports stopped");
  }
  const NodeReport& report = *in.view->report;
  if (!member->data()) {
    return Verdict(Health::kHealthy, "");
  }
  if (report.repair == failover::Repair::kQuarantined) {
    return Verdict(Health::kFenced, report.detail);
  }
  bool appointed = in.cluster.appointment().node == in.node;
  switch (report.pg) {
    case PgState::kDown:
      return Verdict(Health::kFailed, "its server is not running");
    case PgState::kStarting:
    case PgState::kStopping:
      return Verdict(Health::kDegraded, failover::ToString(report.pg));
    case PgState::kPromoting:
      return Verdict(Health::kDegraded, "being promoted");
    case PgState::kPrimary:
      return appointed ? JudgePrimary(in, report)
                       : Verdict(Health::kFenced, "it was a primary and is being stopped");
    case PgState::kStandby:
      return appointed ? Verdict(Health::kDegraded, "appointed, not promoted yet")
                       : JudgeStandby(in, report);
  }
  return Verdict(Health::kUnknown, "unknown state");
}

std::string WarningOf(const HealthInputs& in) {
  // A deposed cluster refuses them on purpose.
  if (in.view->report->pg == PgState::kStandby && !in.view->report->clients_admitted &&
      in.cluster.FindMember(in.node)->data() &&
      in.cluster.pair().role != failover::PairRole::kDeposed) {
    return "it does not admit clients yet";
  }
  if (const std::string problem = VirtualIpProblem(in.cluster, *in.view->report);
      !problem.empty() && in.cluster.appointment().node == in.node) {
    return "it lacks its virtual IP address: " + problem;
  }
  if (std::string missing = failover::MissingModules(in.cluster, in.node); !missing.empty()) {
    return missing;
  }
  const std::string watchdog = failover::WatchdogProblem(in.cluster, in.node);
  return watchdog.empty() ? in.view->report->warning : "its watchdog is not usable: " + watchdog;
}

// `v` is JudgeWork()'s verdict on a node that answers.
void AddParts(const NodeReport& report, HealthVerdict& v) {
  int32_t replication = v.parts.replication;
  if (replication < 0) {
    replication = v.health == Health::kHealthy ? 100 : 0;
  }
  v.stats = StatsOf(report);
  v.parts = v.stats ? stats::JudgeResources(*v.stats) : stats::HealthParts();
  v.parts.replication = replication;
  if (!report.wal_writable) {
    v.parts.disk = 0;
  }
}

}  // namespace

const char* NameOf(Health health) {
  constexpr std::array kNames = {"unknown", "healthy", "degraded", "failed", "fenced", "drained"};
  return kNames[static_cast<std::size_t>(health)];
}

Health JudgeWorkOnly(const HealthInputs& in) {
  return JudgeWork(in).health;
}

HealthVerdict JudgeHealth(const HealthInputs& in) {
  HealthVerdict v = JudgeWork(in);
  if (v.health != Health::kUnknown && v.health != Health::kFailed) {
    AddParts(*in.view->report, v);
  }
  const std::string warning = v.health == Health::kHealthy ? WarningOf(in) : "";
  if (const std::optional<failover::Fence> fence = failover::FindFence(in.cluster, in.node)) {
    v.health = Health::kFenced;
    v.reason = fence->failed ? "its fence failed: " + fence->error
                             : "it is fenced" + (fence->reason.empty() ? "" : ": " + fence->reason);
  } else if (!warning.empty()) {
    v.health = Health::kDegraded;
    v.reason = warning;
  } else if (v.health == Health::kHealthy && failover::IsDrained(in.cluster, in.node)) {
    v.health = Health::kDrained;
    v.reason = "it is drained";
  } else if (const std::string missing = failover::MissingModules(in.cluster, in.node);
             v.health == Health::kDegraded && !missing.empty()) {
    v.reason += "; " + missing;  // It may be why there is no primary to stream from.
  }
  v.score = v.health == Health::kFailed || v.health == Health::kFenced ? 0 : stats::Score(v.parts);
  return v;
}

std::string WhyNotPromotable(const HealthInputs& in) {
  const failover::Member* member = in.cluster.FindMember(in.node);
  if (member == nullptr) {
    return "it is not a member";
  }
  if (!member->data()) {
    return "it is a witness and holds no data";
  }
  if (!member->info.voting) {
    return "it is an observer";
  }
  if (member->state == failover::MemberState::kLeaving) {
    return "it is leaving the cluster";
  }
  if (std::string barred = failover::WhyBarred(in.cluster, in.node); !barred.empty()) {
    return barred;
  }
  if (std::string excluded = failover::WhyExcluded(in.cluster, in.node); !excluded.empty()) {
    return excluded;
  }
  // Not JudgeHealth(): a warning does not keep a node from taking over.
  if (const HealthVerdict v = JudgeWork(in); v.health != Health::kHealthy) {
    return v.reason.empty() ? "it is not healthy" : v.reason;
  }
  if (in.cluster.appointment().node == in.node) {
    return "it is the primary";
  }
  if (failover::MaySucceedPrimary(in.cluster, in.node)) {
    return "";
  }
  return failover::IsReserve(in.cluster, in.node)
             ? "its tag nosync or replicatefrom keeps it out of the commit quorum"
             : "it is not a data voter yet";
}

}  // namespace pgquorum::consensus
