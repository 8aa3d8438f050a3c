// system.failover_attempts and system.reset_failover_attempts().
#include "cluster/failover/failover_attempts.h"

#include "bgworkers/consensus/registry.h"
#include "bgworkers/consensus/wall_clock.h"

namespace pgquorum::consensus {
namespace {

Result<CommandPlan> ResetAttempts(const FunctionCall& /*call*/, const NodeState& state) {
  const failover::FailoverAttempts attempts =
      CountFailoverAttempts(state.cluster, UnixMicroseconds());
  CommandPlan plan{ResetFailoverAttempts(state.cluster)};
  plan.change = {
      .object = "failover attempts", .old_value = std::to_string(attempts.count), .new_value = "0"};
  return plan;
}

void AttemptRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  const failover::FailoverAttempts attempts =
      CountFailoverAttempts(state.cluster, UnixMicroseconds());
  rows.Number(attempts.count);
  rows.NumberOrNull(state.cluster.settings().max_failover_attempts);
  rows.Bool(attempts.blocked_until_us != 0);
  rows.Time(attempts.blocked_until_us);
  rows.EndRow();
}

const RegisteredCommand kResetAttempts("reset_failover_attempts", ResetAttempts);
const RegisteredView kAttemptsView("failover_attempts", AttemptRows);

}  // namespace
}  // namespace pgquorum::consensus
