// How a member is judged from its last report: the words and numbers of system.cluster_health.
// Pure.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "cluster/failover/cluster_state.h"
#include "cluster/failover/report.h"
#include "cluster/stats/health_score.h"

namespace pgquorum::consensus {

// Begins NodeReport::detail, followed by the client's id.
inline constexpr char kReplayHeld[] = "it waits for the transaction of routed client ";

enum class Health : uint8_t { kUnknown, kHealthy, kDegraded, kFailed, kFenced, kDrained };
const char* NameOf(Health health);

struct HealthInputs {
  const failover::ClusterState& cluster;
  failover::NodeId node;
  const failover::PeerView* view = nullptr;     // of the node; null: never heard of
  const failover::PeerView* primary = nullptr;  // of the primary; null: none, or never heard of
  failover::TimeNs now = 0;
  const failover::PeerViews* peers = nullptr;  // for their logins to the node; null: left aside
};

struct HealthVerdict {
  Health health = Health::kUnknown;
  int64_t lag_bytes = -1;  // WAL that the primary has flushed and this node has not; -1: unknown
  int64_t lag_ms = -1;     // since the oldest WAL that is not replayed arrived; -1: unknown
  std::string reason;      // why it is not healthy
  // How old the node's data is. Unlike lag_ms it also counts WAL that does not arrive. -1: unknown.
  int64_t staleness_ms = -1;
  int64_t apply_delay_ms = 0;  // so much of the lag is wanted

  // The load changes the score, never `health`.
  int32_t score = -1;  // 0 to 100; -1: unknown
  stats::HealthParts parts;
  std::optional<stats::NodeStats> stats;  // none unless the node answers and has measured
};

// A standby further behind than this is not healthy.
inline constexpr int64_t kHealthyLagMs = 2000;
inline constexpr int64_t kHealthyLagBytes = int64_t{16} << 20;
// A node whose last report is older than this many heartbeat intervals is not known any more.
inline constexpr int64_t kStaleHeartbeats = 20;

HealthVerdict JudgeHealth(const HealthInputs& in);
// Whether the node does its work, whatever it warns of and whatever an administrator has ordered.
Health JudgeWorkOnly(const HealthInputs& in);

// Why the node could not become the primary now; empty: it could.
std::string WhyNotPromotable(const HealthInputs& in);

}  // namespace pgquorum::consensus

#include "base/pure.h"
