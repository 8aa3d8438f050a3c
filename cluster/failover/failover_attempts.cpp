#include "cluster/failover/failover_attempts.h"

#include "base/bytes.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr char kAttemptsSpace[] = "failover_attempts";
constexpr char kAttemptsResetKey[] = "reset_at_epoch";

bool IsAutomatic(Reason reason) {
  return reason != Reason::kNone && reason != Reason::kSwitchover && reason != Reason::kForced &&
         reason != Reason::kForceQuorum;
}

}  // namespace

FailoverAttempts CountFailoverAttempts(const ClusterState& cluster, int64_t now_us) {
  const Record* reset = cluster.records().Find(kAttemptsSpace, kAttemptsResetKey);
  const uint64_t reset_epoch = reset == nullptr ? 0 : ByteReader(reset->value).U64();
  const int64_t window_us = cluster.settings().failover_attempts_window / 1000;
  FailoverAttempts attempts;
  for (auto entry = cluster.history().rbegin(); entry != cluster.history().rend(); ++entry) {
    const int64_t expires_us = entry->started_us + window_us;
    if (IsAutomatic(entry->reason) && entry->epoch.number > reset_epoch && now_us < expires_us &&
        ++attempts.count == cluster.settings().max_failover_attempts) {
      attempts.blocked_until_us = expires_us;
    }
  }
  return attempts;
}

PutRecord ResetFailoverAttempts(const ClusterState& cluster) {
  ByteWriter epoch;
  epoch.U64(cluster.highest_epoch().number);
  return {kAttemptsSpace, kAttemptsResetKey, epoch.data(), std::nullopt, std::nullopt};
}

}  // namespace pgquorum::failover
