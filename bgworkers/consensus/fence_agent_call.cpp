#include "bgworkers/consensus/fence_agent_call.h"

#include <chrono>
#include <string>

namespace pgquorum::consensus {

FenceAgentCall::FenceAgentCall(const failover::ClusterState& cluster, failover::NodeId node,
                               fencing::AgentAction action) {
  const std::optional<fencing::FenceAgent> agent = fencing::FindAgent(cluster, node);
  if (!agent) {
    result_ = {-1, "no fence agent is set for the node"};
    return;
  }
  agent_ = *agent;
  const Result<std::string> script = CommandToRun(agent_);
  if (!script.ok()) {
    result_ = {-1, "not run: " + script.status().message() + "; see system.check_fence_agent()"};
    return;
  }
  const std::string name = cluster.NameOf(node);
  ChildCommand command = ChildCommand::Shell(script.value(), {ToString(action), name});
  command.input = AgentInput(agent_, action, name);
  // Debian installs the agents in /usr/sbin, which a server's own PATH seldom has.
  command.environment["PATH"] = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
  command.timeout = std::chrono::milliseconds(cluster.settings().fencing_timeout / failover::kMs);
  if (const Status started = process_.Start(command); !started.ok()) {
    result_ = {-1, started.message()};
  }
}

const std::optional<fencing::AgentResult>& FenceAgentCall::Poll() {
  if (std::optional<ChildResult> ended = process_.Poll()) {
    ended->output = WithoutSecrets(agent_, ended->output);
    const std::string words = ended->LastLine();
    result_ = {ended->exit_code, ended->ending + (words.empty() ? "" : ": " + words)};
  }
  return result_;
}

}  // namespace pgquorum::consensus
