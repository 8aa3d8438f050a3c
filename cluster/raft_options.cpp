#include "cluster/raft_options.h"

#include <algorithm>

#include "base/pure.h"

namespace pgquorum::consensus {
namespace {

constexpr uint64_t kNsOfMs = 1'000'000;
// Each tick wakes a thread: no more of them than the heartbeat needs, and none longer than what a
// pause of the process may last before it is noticed.
constexpr uint64_t kMinTicksOfHeartbeat = 4;
constexpr uint64_t kMaxTickMs = 25;

uint64_t RoundUp(uint64_t value, uint64_t unit) {
  return (value + unit - 1) / unit;
}

}  // namespace

void Apply(const raft_settings::Values& values, raft::Options& options) {
  uint64_t heartbeat_ms = static_cast<uint64_t>(values.heartbeat_ms);
  uint64_t beats = std::max(kMinTicksOfHeartbeat, RoundUp(heartbeat_ms, kMaxTickMs));
  options.tick_ns = heartbeat_ms * kNsOfMs / beats;
  options.heartbeat_ticks = static_cast<uint32_t>(beats);
  auto ticks = [&options](int ms) {
    return static_cast<uint32_t>(RoundUp(static_cast<uint64_t>(ms) * kNsOfMs, options.tick_ns));
  };
  options.election_ticks = ticks(values.election_timeout_ms);
  options.election_ticks_max = std::max(options.election_ticks + 1, ticks(values.longest_ms()));
  options.max_entries_per_append = static_cast<uint32_t>(values.max_entries_per_append);
  options.snapshot_interval_ticks =
      static_cast<uint64_t>(values.snapshot_interval_s) * 1000 * kNsOfMs / options.tick_ns;
  options.snapshot_entries = static_cast<uint64_t>(values.snapshot_entries);
  options.retain_entries = static_cast<uint64_t>(values.log_retention);
}

raft_settings::Values RaftSettingsInForce(raft_settings::Values own,
                                          const failover::Settings& cluster) {
  const auto take = [](int& value, const auto& setting, int64_t unit) {
    value = setting ? static_cast<int>(*setting / unit) : value;
  };
  if (cluster.election_timeout_ms) {
    own.election_timeout_max_ms = -1;
  }
  take(own.election_timeout_ms, cluster.election_timeout_ms, failover::kMs);
  take(own.election_timeout_max_ms, cluster.election_timeout_max_ms, failover::kMs);
  take(own.heartbeat_ms, cluster.heartbeat_interval_ms, failover::kMs);
  take(own.max_entries_per_append, cluster.append_batch_size, 1);
  take(own.snapshot_interval_s, cluster.snapshot_interval_s, 1000 * failover::kMs);
  take(own.snapshot_entries, cluster.snapshot_threshold, 1);
  take(own.log_retention, cluster.retention_logs, 1);
  if (!cluster.election_timeout_ms && own.election_timeout_ms >= own.longest_ms()) {
    own.election_timeout_ms = own.longest_ms() / 2;
  }
  if (!cluster.election_timeout_ms && cluster.heartbeat_interval_ms) {
    own.election_timeout_ms = std::max(own.election_timeout_ms, 2 * own.heartbeat_ms);
  }
  return raft_settings::Fitted(own);
}

raft_settings::Values RaftTuner::Step(const raft_settings::Values& own,
                                      const failover::Settings& cluster, bool has_leader,
                                      failover::TimeNs now) {
  raft_settings::Values values = RaftSettingsInForce(own, cluster);
  if (values.election_timeout_ms >= own.election_timeout_ms) {
    *this = RaftTuner();
    return values;
  }
  next_step_ = now + own.election_timeout_ms * failover::kMs;
  leaderless_since_ = has_leader ? std::nullopt : std::optional(leaderless_since_.value_or(now));
  if (now - leaderless_since_.value_or(now) >=
      failover::kMs * kLeaderlessElections * own.longest_ms()) {
    relieved_until_ = now + kRelief;
  }
  if (now < relieved_until_) {
    for (const raft_settings::Timing& timing : raft_settings::kTimings) {
      values.*timing.field = own.*timing.field;
    }
  }
  return values;
}

}  // namespace pgquorum::consensus
