#include "cluster/failover/topology.h"

#include <charconv>
#include <string>

#include "cluster/failover/bug.h"
#include "cluster/failover/node_name.h"
#include "cluster/failover/node_records.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr uint64_t kDayMs = 86'400'000;
// recovery_min_apply_delay is a 32-bit number of milliseconds.
constexpr uint64_t kMaxApplyDelayMs = 24 * kDayMs;

struct TimeUnit {
  std::string_view symbol;
  std::string_view word;
  uint64_t ms;
};
constexpr TimeUnit kTimeUnits[] = {{"ms", "millisecond", 1},
                                   {"s", "second", 1000},
                                   {"min", "minute", 60'000},
                                   {"h", "hour", 3'600'000},
                                   {"d", "day", kDayMs}};

NodeId TaggedSource(const ClusterState& cluster, NodeId node) {
  const Member* source = cluster.FindMember(TagOf(cluster, node, kReplicateFromTag));
  return source != nullptr && source->data() ? source->id : NodeId();
}

}  // namespace

bool HasTag(const ClusterState& cluster, NodeId node, std::string_view tag) {
  return TagOf(cluster, node, tag) == "true";
}

std::optional<uint32_t> ParseApplyDelayMs(std::string_view text) {
  uint32_t number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error != std::errc()) {
    return std::nullopt;
  }
  text.remove_prefix(static_cast<std::size_t>(end - text.data()));
  text.remove_prefix(std::min(text.size(), text.find_first_not_of(' ')));
  if (number == 0 && text.empty()) {
    return 0;
  }
  const std::string name = NormalizedName(text);
  for (const TimeUnit& unit : kTimeUnits) {
    const bool named =
        name == unit.symbol || name == unit.word || name == std::string(unit.word) + "s";
    if (named && number * unit.ms <= kMaxApplyDelayMs) {
      return static_cast<uint32_t>(number * unit.ms);
    }
  }
  return std::nullopt;
}

uint32_t ApplyDelayMs(const ClusterState& cluster, NodeId node) {
  const Member* member = cluster.FindMember(node);
  if (member == nullptr || member->info.voting || cluster.IsVoterOfAnyRule(node)) {
    return 0;
  }
  return ParseApplyDelayMs(TagOf(cluster, node, kApplyDelayTag)).value_or(0);
}

bool TagsLeadTo(const ClusterState& cluster, NodeId from, NodeId to) {
  for (std::size_t steps = 0; from && from != to && steps < kMaxNodes; ++steps) {
    from = TaggedSource(cluster, from);
  }
  return from == to;
}

NodeId CascadeSource(const ClusterState& cluster, NodeId node) {
  const NodeId source = TaggedSource(cluster, node);
  if (!source || source == cluster.appointment().node || node == cluster.appointment().node) {
    return NodeId();
  }
  // Two calls on different nodes can close a cycle that neither of them saw.
  const bool cycle = TagsLeadTo(cluster, source, node) && !PGQUORUM_FAILOVER_BUG(kCascadeCycle);
  return cycle ? NodeId() : source;
}

bool ReceivesWal(const ClusterState& cluster, const NodeReport& report) {
  const Timeline timeline = cluster.appointment().timeline;
  return report.pg == PgState::kStandby && report.repair == Repair::kNone &&
         report.receiver_running && !report.readiness.receiver_connecting &&
         report.upstream_timeline == timeline && report.receive_timeline == timeline;
}

bool CanBeSource(const ClusterState& cluster, const PeerViews& peers, NodeId node, TimeNs now) {
  const auto peer = peers.find(node);
  if (peer == peers.end() || !peer->second.report || peer->second.reset_at != 0 ||
      peer->second.Age(now) > cluster.settings().failure_timeout) {
    return false;
  }
  const NodeReport& report = *peer->second.report;
  const Member* member = cluster.FindMember(node);
  return member != nullptr && member->state == MemberState::kActive &&
         ReceivesWal(cluster, report) && report.history.timeline == report.receive_timeline &&
         report.listener_ok && report.readiness.obstacle.empty() && !IsFenced(cluster, node) &&
         ApplyDelayMs(cluster, node) == 0;
}

NodeId CloneSource(const ClusterState& cluster, const PeerViews& peers, TimeNs now) {
  for (const auto& [id, member] : cluster.members()) {
    if (HasTag(cluster, id, kCloneFromTag) && !IsDrained(cluster, id) &&
        CanBeSource(cluster, peers, id, now) && !peers.at(id).report->readiness.replay_paused) {
      return id;
    }
  }
  return NodeId();
}

}  // namespace pgquorum::failover
