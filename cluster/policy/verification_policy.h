// What must hold again after a failover, and when one is rehearsed. Pure.
#pragma once

#include <array>
#include <string>

#include "cluster/policy/order_policy.h"

namespace pgquorum::consensus {

struct FailoverCheck {
  const char* name = "";
  std::string problem = {};  // empty: it holds
};
using FailoverChecks = std::array<FailoverCheck, 4>;

// By the reports of the nodes that answer.
FailoverChecks VerifyFailover(const OrderInputs& in);

// The node to which pgquorum.switchover_drill moves the primary now; zero: none.
failover::NodeId DrillTarget(const OrderInputs& in);

}  // namespace pgquorum::consensus

#include "base/pure.h"
