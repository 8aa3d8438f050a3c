// From the settings, in milliseconds, to the options of the Raft core, in ticks of its clock.
#pragma once

#include "cluster/failover/settings.h"
#include "cluster/raft_settings.h"
#include "raftlog/options.h"

namespace pgquorum::consensus {

// Sets the options that raft::Options::Retune takes. A heartbeat is a whole number of ticks and
// exact; an election timeout is rounded up to whole ticks, never to nothing. The values have passed
// raft_settings::Check.
void Apply(const raft_settings::Values& values, raft::Options& options);

// A node's `own` values, overridden by those that the cluster sets. Timings that it does not set
// give way to those that it does, so the result always passes raft_settings::Check.
raft_settings::Values RaftSettingsInForce(raft_settings::Values own,
                                          const failover::Settings& cluster);

// `settings` with a value for each one that has no default. `raft` is what Raft runs with.
inline failover::Settings WithFallbacks(failover::Settings settings,
                                        const raft_settings::Values& raft) {
  settings.election_timeout_ms = raft.election_timeout_ms * failover::kMs;
  settings.election_timeout_max_ms = raft.longest_ms() * failover::kMs;
  settings.heartbeat_interval_ms = raft.heartbeat_ms * failover::kMs;
  settings.append_batch_size = raft.max_entries_per_append;
  settings.snapshot_interval_s = failover::kMs * 1000 * raft.snapshot_interval_s;
  settings.snapshot_threshold = raft.snapshot_entries;
  settings.retention_logs = raft.log_retention;
  settings.read_from_followers = settings.FollowersServeReads();
  return settings;
}

// A cluster whose election timeout is too short for its network elects no leader, and so could
// never correct it. A node that has known no leader for long uses its own timings for a while.
class RaftTuner {
 public:
  static constexpr int kLeaderlessElections = 5;  // of the node's own longest timeout
  static constexpr failover::TimeNs kRelief = 60'000 * failover::kMs;

  // The values for Raft from `now` on.
  raft_settings::Values Step(const raft_settings::Values& own, const failover::Settings& cluster,
                             bool has_leader, failover::TimeNs now);
  failover::TimeNs next_step() const { return next_step_; }

 private:
  std::optional<failover::TimeNs> leaderless_since_;
  failover::TimeNs relieved_until_ = 0;
  failover::TimeNs next_step_ = failover::kNever;
};

}  // namespace pgquorum::consensus

#include "base/pure.h"
