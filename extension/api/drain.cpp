// system.drain_node(): a command whose `timeout` is not the limit of its wait.
#include "pgcommon/boundary.h"

#include "extension/api/worker_call.h"

// Sessions are ended at the timeout, and a switchover may come first.
PGQUORUM_FUNCTION(pgquorum_drain_node) {
  constexpr uint32_t kExtraWaitMs = 90'000;
  return pgquorum::api::CallCommand("drain_node", fcinfo, kExtraWaitMs);
}
