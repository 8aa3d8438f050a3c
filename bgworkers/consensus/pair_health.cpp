#include "pgcommon/pg.h"

#include <algorithm>

#include "bgworkers/consensus/pair_health.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "bgworkers/consensus/wall_clock.h"
#include "backup/records.h"
#include "cluster/failover/topology.h"
#include "cluster/policy/health_policy.h"

namespace pgquorum::consensus {
namespace {

// Negative: unknown.
int64_t ReceiveLagMs(const failover::NodeReport& report) {
  const auto topic = report.gossip.find(stats::kGossipTopic);
  return topic == report.gossip.end()
             ? -1
             : stats::DecodeNodeStats(topic->second).value_or(stats::NodeStats()).receive_lag_ms;
}

// Returns whether a node of the standby cluster is receiving WAL.
bool MeasurePairLag(const NodeState& state, PairHealth& health) {
  const failover::ClusterState& cluster = state.cluster;
  const failover::PeerView* primary = state.FindPeer(cluster.appointment().node);
  bool streams = false;
  for (const auto& [id, view] : state.peers) {
    if (IsPartnerNode(id) != cluster.IsPrimaryCluster() || !view.report || primary == nullptr ||
        !primary->report) {
      continue;
    }
    const failover::NodeReport& report = *view.report;
    if (report.history.timeline != cluster.appointment().timeline || !report.whole) {
      continue;
    }
    streams = streams || (ReceivesWal(cluster, report) &&
                          RecentReport(state.peers, id, state.Now()) != nullptr);
    const failover::Lsn has = std::max(report.receive_lsn, report.replay_lsn);
    const uint64_t missing = std::max(primary->report->history.end, has) - has;
    health.lag_bytes = std::min(missing, health.lag_bytes.value_or(missing));
    if (const int64_t lag_ms = ReceiveLagMs(report); lag_ms >= 0) {
      const failover::TimeNs lag =
          lag_ms * failover::kMs + std::max<failover::TimeNs>(view.Age(state.Now()), 0);
      health.lag = std::min(lag, health.lag.value_or(lag));
    }
  }
  return streams;
}

std::string PairProblem(const NodeState& state, const PairHealth& health, bool streams) {
  const failover::ClusterState& cluster = state.cluster;
  const std::string other = "cluster " + cluster.partner().name;
  const bool standby = cluster.pair().role == failover::PairRole::kStandby;
  if (std::string why = standby ? "" : WhyNoWriter(PairInputs(state)); !why.empty()) {
    return why;
  }
  const failover::PartnerStatus* partner = PartnerLeader(state.peers, state.Now());
  if (partner == nullptr) {
    return other + (health.silence && *health.silence <= failover::kPartnerTimeout +
                                                             PartnerGrace(cluster.settings())
                        ? " has no quorum"
                        : " does not answer");
  }
  if (partner->pair.role !=
      (standby ? failover::PairRole::kPrimary : failover::PairRole::kStandby)) {
    return other + " is " + ToString(partner->pair.role);
  }
  if (!streams) {
    return "no node of the standby cluster receives WAL";
  }
  if (health.lag > cluster.settings().max_acceptable_lag) {
    return "the standby cluster lags by more than max_acceptable_lag";
  }
  if (!standby && partner->has_repository && !backup::ReadRepository(cluster.records())) {
    return "only " + other + " has a backup repository; call system.configure_backup() here";
  }
  return HasFusionStorage() ? kFusionStaysBehind : "";
}

}  // namespace

bool HasFusionStorage() {
  return !SettingInForce("pgquorum.fusion_storage").empty();
}

failover::CoordinatorInputs PairInputs(const NodeState& state) {
  static const failover::RaftView kUnused;
  return {state.cluster, state.peers, kUnused, state.Now(), UnixMicroseconds()};
}

PairHealth JudgePair(const NodeState& state) {
  PairHealth health;
  if (const failover::TimeNs silence = PartnerSilence(state.peers, state.Now());
      silence != failover::kNever) {
    health.silence = std::max<failover::TimeNs>(silence, 0);
  }
  const bool streams = !state.cluster.recruiting() && MeasurePairLag(state, health);
  health.problem = PairProblem(state, health, streams);
  return health;
}

std::string PairWriter(const NodeState& state) {
  const failover::ClusterState& cluster = state.cluster;
  const failover::NodeId primary = cluster.appointment().node;
  const failover::NodeReport* report = RecentReport(state.peers, primary, state.Now());
  if (!state.current || cluster.recruiting() || report == nullptr || !report->gate_open) {
    return "";
  }
  return (IsPartnerNode(primary) ? "" : cluster.name() + "/") + cluster.NameOf(primary);
}

std::optional<uint64_t> DivergedBytes(const NodeState& state) {
  const failover::PartnerStatus* partner = PartnerLeader(state.peers, state.Now());
  const failover::NodeReport* primary =
      partner != nullptr ? RecentReport(state.peers, partner->primary, state.Now()) : nullptr;
  if (primary == nullptr) {
    return std::nullopt;
  }
  uint64_t most = 0;
  for (const auto& [id, member] : state.cluster.members()) {
    if (const failover::NodeReport* own = state.FreshReport(id)) {
      failover::Lsn fork;
      for (const failover::TimelineSwitch& left : primary->history.ancestors) {
        fork = std::max(fork, std::min(left.end, own->history.EndOf(left.timeline)));
      }
      most = std::max(most, std::max(own->history.end, fork) - fork);
    }
  }
  return most;
}

}  // namespace pgquorum::consensus
