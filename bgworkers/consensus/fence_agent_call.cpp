#include "bgworkers/consensus/fence_agent_call.h"

#include <unistd.h>

#include <chrono>
#include <filesystem>
#include <fstream>

namespace pgquorum::consensus {

bool IsAgentFile(const std::string& word) {
  constexpr std::streamsize kHeadBytes = 8192;
  std::error_code error;
  const std::filesystem::path file = std::filesystem::canonical(FindProgram(word), error);
  if (error || !std::filesystem::is_regular_file(file, error)) {
    return false;
  }
  if (file.filename().string().starts_with("fence_") && access(file.c_str(), X_OK) == 0) {
    return true;
  }
  // A copy or a hard link: the package's agents share the library that reads their arguments.
  std::string head(kHeadBytes, '\0');
  std::ifstream(file, std::ios::binary).read(head.data(), kHeadBytes);
  return head.find("\nfrom fencing import ") != std::string::npos;
}

FenceAgentCall::FenceAgentCall(const failover::ClusterState& cluster, failover::NodeId node,
                               fencing::AgentAction action) {
  const std::optional<fencing::FenceAgent> agent = fencing::FindAgent(cluster, node);
  if (!agent) {
    result_ = {-1, "no fence agent is set for the node"};
    return;
  }
  agent_ = *agent;
  const Result<std::string> script = CommandToRun(agent_, IsAgentFile);
  if (!script.ok()) {
    result_ = {-1, "not run: " + script.status().message() + "; see system.check_fence_agent()"};
    return;
  }
  const std::string name = cluster.NameOf(node);
  ChildCommand command = ChildCommand::Shell(script.value(), {ToString(action), name});
  command.input = AgentInput(agent_, action, name);
  command.timeout = std::chrono::milliseconds(cluster.settings().fencing_timeout / failover::kMs);
  if (const Status started = process_.Start(command); !started.ok()) {
    result_ = {-1, started.message()};
  }
}

const std::optional<fencing::AgentResult>& FenceAgentCall::Poll() {
  if (const std::optional<ChildResult> ended = process_.Poll()) {
    const std::string reason = AgentReason(agent_, ended->output);
    result_ = {ended->exit_code, ended->ending +
                                     (ended->timed_out ? " (pgquorum.fencing_timeout)" : "") +
                                     (reason.empty() ? "" : ": " + reason)};
  }
  return result_;
}

}  // namespace pgquorum::consensus
