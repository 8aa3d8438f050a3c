#include "cluster/failover/recovery_point.h"

#include <algorithm>

#include "cluster/failover/bug.h"

#include "base/pure.h"

namespace pgquorum::failover {

void RecoveryPointTracker::Hear(const Appointment& appointment, const NodeReport& primary,
                                const NodeReport& own) {
  const auto echo = primary.recovery_point.echoes.find(own.node);
  if (primary.boot != appointment.boot || primary.history.timeline != appointment.timeline ||
      echo == primary.recovery_point.echoes.end() || echo->second.boot != own.boot ||
      echo->second.at <= (awaited_.empty() ? reached_ : awaited_.back()).probed_at) {
    return;
  }
  if (awaited_.size() == kMaxEchoes) {
    for (std::size_t i = 0; i < kMaxEchoes / 2; ++i) {
      awaited_[i] = awaited_[2 * i];
    }
    awaited_.resize(kMaxEchoes / 2);
  }
  awaited_.push_back({echo->second.at, {appointment.timeline, primary.history.end}});
}

RecoveryPoint RecoveryPointTracker::Step(const ClusterState& cluster, const PeerViews& peers,
                                         const NodeReport& own, TimeNs now) {
  RecoveryPoint point;
  if (own.pg == PgState::kPrimary) {
    for (const auto& [id, peer] : peers) {
      if (!IsPartnerNode(id) && peer.report && peer.report->recovery_point.probe.boot) {
        point.echoes[id] = peer.report->recovery_point.probe;
      }
    }
    return point;
  }
  if (own.boot != boot_) {
    *this = RecoveryPointTracker();
    boot_ = own.boot;
  }
  const Appointment& appointment = cluster.appointment();
  if (!awaited_.empty() && awaited_.back().flushed.timeline != appointment.timeline) {
    awaited_.clear();
  }
  if (const auto primary = peers.find(appointment.node);
      primary != peers.end() && primary->second.report) {
    Hear(appointment, *primary->second.report, own);
  }
  const bool follows = !cluster.recruiting() && own.upstream_timeline == appointment.timeline &&
                       own.receive_timeline == appointment.timeline;
  while (
      follows && !awaited_.empty() &&
      (awaited_.front().flushed.lsn <= own.receive_lsn || PGQUORUM_FAILOVER_BUG(kEchoWithoutWal))) {
    reached_ = awaited_.front();
    awaited_.pop_front();
    epoch_ = appointment.epoch;
    revoked_at_.reset();
  }
  if (!revoked_at_ && cluster.highest_epoch() != epoch_) {
    revoked_at_ = now;
  }
  point.probe = {own.boot, now};
  point.timeline = reached_.flushed.timeline;
  point.age = revoked_at_.value_or(now) - reached_.probed_at;
  return point;
}

std::optional<TimeNs> RecoveryPointAge(const ClusterState& cluster, const NodeReport& report) {
  const auto settled = std::find_if(
      cluster.history().rbegin(), cluster.history().rend(),
      [](const HistoryEntry& entry) { return entry.outcome == RequestOutcome::kDone; });
  const bool current =
      settled != cluster.history().rend() && report.recovery_point.timeline >= settled->timeline;
  return current ? std::optional(report.recovery_point.age) : std::nullopt;
}

TimeNs LossBound(const Settings& settings, TimeNs lease, TimeNs age) {
  const TimeNs drift = age / 50;
  return age + drift + lease + settings.clock_drift_margin;
}

}  // namespace pgquorum::failover
