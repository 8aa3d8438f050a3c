// What the commands and tasks that deal with orders (cluster/failover/orders.h) have in common.
#pragma once

#include <string>

#include "bgworkers/consensus/task.h"
#include "cluster/policy/order_policy.h"

namespace pgquorum::consensus {

// How often a task looks at an order whose progress is no Raft entry.
inline constexpr failover::TimeNs kOrderPoll = 100 * failover::kMs;

OrderInputs InputsOf(const NodeState& state);

// This node's own report.
const failover::NodeReport& OwnReport(const NodeState& state);

// A pending order that replaces the present one, and is due when the call's `timeout` has passed.
failover::Order NewOrder(failover::Order::Kind kind, failover::NodeId node,
                         const FunctionCall& call, const NodeState& state);

// The member that the argument `target` names; zero if it is NULL or empty.
Result<failover::NodeId> TargetOf(const FunctionCall& call, const NodeState& state);

// The node's postmaster is known to be gone.
bool IsDown(const NodeState& state, failover::NodeId node);

// 55000 "node X is not ACTION: WHY", with a hint; success if `why_not` is empty.
Status RefuseNodeAction(const NodeState& state, failover::NodeId node, const std::string& action,
                        const std::string& why_not);

Status CheckRestart(const NodeState& state, failover::NodeId node);

void LogLine(const std::string& line);

// Proposes a task's steps, one at a time, and pauses after a failure.
class StepProposer {
 public:
  // Has the pause or the last proposal not ended yet, or is the node's state possibly outdated?
  bool busy(const NodeState& state) const;
  void Propose(const OrderStep& step, const NodeState& state, TaskHost& host);

 private:
  bool in_flight_ = false;
  failover::TimeNs resume_at_ = 0;
};

}  // namespace pgquorum::consensus
