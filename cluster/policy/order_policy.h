// The checks and the steps of orders (cluster/failover/orders.h). Pure. A step is the next entry to
// propose; it is derived anew from the cluster's state, so a lost or repeated one does no harm.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/status.h"
#include "cluster/failover/coordinator.h"
#include "cluster/failover/orders.h"

namespace pgquorum::consensus {

struct OrderInputs {
  const failover::ClusterState& cluster;
  const failover::PeerViews& peers;  // this node's own report among them
  const failover::Voters& voters;    // of Raft
  failover::NodeId self;
  failover::TimeNs now = 0;
  int64_t wall_us = 0;
};

using OrderStep = std::optional<failover::Command>;

// RX100 if the target has left the voters, and is drained or does not answer. The cluster state
// refuses it too, but cannot know why it left.
Status CheckNotDown(const OrderInputs& in, const failover::RequestFailover& request);

// The node that a switchover would choose now, or RX100 with the reason why it would be refused.
// `target` zero: the best node.
Result<failover::NodeId> CheckSwitchover(const OrderInputs& in, failover::NodeId target,
                                         bool may_lag = false);
// RX100 if a forced failover would be refused.
Status CheckForcedFailover(const OrderInputs& in, failover::NodeId target, bool accept_loss);
// A forced failover would find enough voters to end with a primary.
bool CanRecruit(const OrderInputs& in);
// What a trigger file on this node asks for: a switchover if one is possible, else a forced
// failover that loses nothing.
Result<failover::RequestKind> CheckTrigger(const OrderInputs& in);

// Empty if nothing speaks against it.
std::string WhyNotStop(const OrderInputs& in, failover::NodeId node);
std::string WhyNotReinitialize(const OrderInputs& in, failover::NodeId node);

// A warning if the cluster writes now, and would not with the node stopped. Nobody needs one for a
// cluster's only node.
std::string StopWarning(const OrderInputs& in, failover::NodeId node);
// By this request the command line asks a node for its own.
inline constexpr char kStopWarningRequest[] = "stop_warning";

// On the Raft leader.
OrderStep NextScheduleStep(const OrderInputs& in);

// The others, on the node that the order names.

// Moves the primary role away. If that fails the drain ends: a primary refuses no clients.
OrderStep NextDrainStep(const OrderInputs& in);

OrderStep NextStopStep(const OrderInputs& in, failover::BootId boot);
bool MustStop(const failover::ClusterState& cluster, failover::NodeId node, failover::BootId boot);

// What the postmaster did before this start.
struct LastRepair {
  bool recloned = false;
  std::optional<std::string> failure = {};
};
OrderStep NextReinitializeStep(const OrderInputs& in, failover::BootId boot,
                               const LastRepair& repair);

}  // namespace pgquorum::consensus

#include "base/pure.h"
