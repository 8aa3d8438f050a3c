// The program that switches a node's power, and what is said to it. The protocol is that of
// ClusterLabs' fence-agents: name=value lines on standard input, the answer in the exit status.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "cluster/failover/cluster_state.h"
#include "cluster/fencing/agent_command.h"

namespace pgquorum::fencing {

// Keys are failover::NodeKey(node).
inline constexpr char kAgentSpace[] = "fence_agent";

struct FenceAgent {
  std::string command;               // for /bin/sh
  std::vector<std::string> options;  // each name=value
  std::vector<std::string> secrets;  // the same; their values are never shown
  bool operator==(const FenceAgent&) const = default;
};

enum class AgentAction : uint8_t { kOff, kOn, kStatus };
const char* ToString(AgentAction action);

// Exit statuses of kStatus; the other actions succeed with 0.
inline constexpr int kPowerIsOn = 0;
inline constexpr int kPowerIsOff = 2;

struct AgentResult {
  int exit_code = -1;  // -1: it did not start, was killed, or timed out
  std::string text;    // how it ended and why, without secrets
};

// From the arguments of system.set_fence_agent(); the two lists are text[] as PostgreSQL prints it.
// Errors (22023, 54000) quote no value.
Result<FenceAgent> MakeAgent(std::string_view command, std::string_view options,
                             std::string_view secrets, const AgentFileTest& is_agent_file = {});

// The command as it may be run (agent_command.h), or why it may not: release 0.2.0 stored any.
Result<std::string> CommandToRun(const FenceAgent& agent, const AgentFileTest& is_agent_file = {});

std::string Encode(const FenceAgent& agent);
std::optional<FenceAgent> DecodeAgent(std::string_view bytes);
// A secret that an older release has stored among the options counts as one.
std::optional<FenceAgent> FindAgent(const failover::ClusterState& cluster, failover::NodeId node);

std::string AgentInput(const FenceAgent& agent, AgentAction action, std::string_view node_name);

// Agents repeat lines that they do not understand, passwords included.
std::string WithoutSecrets(const FenceAgent& agent, std::string_view output);

// The reason in an agent's output, without secrets, and the first option that it does not know.
std::string AgentReason(const FenceAgent& agent, std::string_view output);

std::vector<std::string> SecretNames(const FenceAgent& agent);

}  // namespace pgquorum::fencing

#include "base/pure.h"
