// pgquorum.max_failover_attempts. Attempts are counted from the history, so a new Raft leader gets
// the same number, and counting writes nothing.
#pragma once

#include <cstdint>

#include "cluster/failover/cluster_state.h"

namespace pgquorum::failover {

struct FailoverAttempts {
  uint32_t count = 0;  // automatic revokes within the window, since the last reset
  // When the count falls below the limit again; 0: the limit is not reached.
  int64_t blocked_until_us = 0;
};

FailoverAttempts CountFailoverAttempts(const ClusterState& cluster, int64_t now_us);

// The attempts so far no longer count.
PutRecord ResetFailoverAttempts(const ClusterState& cluster);

}  // namespace pgquorum::failover

#include "base/pure.h"
