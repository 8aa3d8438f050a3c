#include "cluster/policy/verification_policy.h"

#include <algorithm>

#include "cluster/failover/partner_status.h"
#include "cluster/failover/regions.h"
#include "cluster/failover/topology.h"

#include "base/pure.h"

namespace pgquorum::consensus {
namespace {

constexpr int64_t kDrillWindowUs = 3'600'000'000;
constexpr int64_t kOneDayUs = 24 * kDrillWindowUs;

// When the primary last moved as a drill would move it; else the oldest known change.
int64_t LastRehearsalUs(const failover::ClusterState& cluster, bool between_regions) {
  int64_t last_us = cluster.history().front().finished_us;
  for (const failover::HistoryEntry& entry : cluster.history()) {
    if (entry.outcome == failover::RequestOutcome::kDone && entry.from != entry.to &&
        IsRemote(cluster, entry.from, entry.to) == between_regions) {
      last_us = entry.finished_us;
    }
  }
  return last_us;
}

bool IsDrillDue(const OrderInputs& in, bool between_regions) {
  const failover::Settings& settings = in.cluster.settings();
  const auto interval_us = static_cast<int64_t>(settings.test_frequency_days * kOneDayUs);
  const auto order = FindOrder(in.cluster, failover::Order::Kind::kSwitchover);
  const int64_t since_start_us = (in.wall_us - settings.switchover_drill_time / 1000) % kOneDayUs;
  return interval_us != 0 && since_start_us < kDrillWindowUs &&
         in.wall_us - LastRehearsalUs(in.cluster, between_regions) >= interval_us / 10 * 9 &&
         !(order && (order->open() || in.wall_us - order->due_us < kDrillWindowUs));
}

}  // namespace

FailoverChecks VerifyFailover(const OrderInputs& in) {
  FailoverChecks checks = {
      {{"primary_commits"}, {"clients_admitted"}, {"single_writer"}, {"standbys_follow"}}};
  auto& [commits, admits, single, follow] = checks;
  for (const auto& [id, member] : in.cluster.members()) {
    const failover::NodeReport* report = RecentReport(in.peers, id, in.now);
    const auto require = [&name = member.info.name](FailoverCheck& check, bool holds,
                                                    const char* fault) {
      if (!holds) {
        check.problem.append(check.problem.empty() ? "" : "; ").append(name).append(fault);
      }
    };
    if (id == in.cluster.appointment().node) {
      require(
          commits,
          report != nullptr && report->gate_open && report->list_confirmed && report->wal_writable,
          " cannot commit with its quorum");
      require(admits, report != nullptr && report->listener_ok && report->clients_admitted,
              " does not admit clients");
    } else if (report != nullptr && member.data()) {
      require(single, !report->gate_open, " takes writes too");
      // The former primary may need a long rewind, and a delayed standby follows late by design.
      const bool exempt =
          id == in.cluster.history().back().from || ApplyDelayMs(in.cluster, id) != 0;
      require(follow, exempt || ReceivesWal(in.cluster, *report),
              " does not receive the new timeline");
    }
  }
  return checks;
}

failover::NodeId DrillTarget(const OrderInputs& in) {
  using Drill = failover::Settings::SwitchoverDrill;
  const failover::ClusterState& cluster = in.cluster;
  const Drill drill = cluster.settings().switchover_drill;
  const auto answers = [&](const auto& member) {
    return RecentReport(in.peers, member.first, in.now) != nullptr;
  };
  if (drill == Drill::kOff || !cluster.settings().automatic_failover || cluster.history().empty() ||
      !IsDrillDue(in, drill == Drill::kRegion) ||
      !std::ranges::all_of(cluster.members(), answers)) {
    return {};
  }
  const failover::Member* best = nullptr;
  for (const auto& [id, member] : cluster.members()) {
    if (id != cluster.appointment().node &&
        member.info.priority > (best != nullptr ? best->info.priority : 0) &&
        IsRemote(cluster, cluster.appointment().node, id) == (drill == Drill::kRegion) &&
        CheckSwitchover(in, id).ok()) {
      best = &member;
    }
  }
  return best != nullptr ? best->id : failover::NodeId();
}

}  // namespace pgquorum::consensus
