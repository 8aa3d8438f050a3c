// One call of a node's fence agent, from this machine.
#pragma once

#include <optional>
#include <string>

#include "base/runtime/child_process.h"
#include "cluster/fencing/fence_agent.h"

namespace pgquorum::consensus {

// The fencing::AgentFileTest of this machine.
bool IsAgentFile(const std::string& word);

// The program is killed after pgquorum.fencing_timeout, and by the destructor.
class FenceAgentCall {
 public:
  FenceAgentCall(const failover::ClusterState& cluster, failover::NodeId node,
                 fencing::AgentAction action);

  // Nullopt while the program runs.
  const std::optional<fencing::AgentResult>& Poll();

 private:
  fencing::FenceAgent agent_;
  ChildProcess process_;
  std::optional<fencing::AgentResult> result_;
};

}  // namespace pgquorum::consensus
