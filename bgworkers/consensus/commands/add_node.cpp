// system.add_node(node, address, role, dry_run, ttl) and system.cancel_add_node(node).
#include <algorithm>

#include "bgworkers/consensus/join_token.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/registry.h"
#include "bgworkers/consensus/wall_clock.h"
#include "cluster/failover/expected_nodes.h"
#include "cluster/identity/identity.h"

namespace pgquorum::consensus {
namespace {

using failover::ExpectedNode;

// As far from the node's port as the primary's Raft port is from its own, if that one is free.
identity::Endpoint SuggestRaftAddress(const failover::ClusterState& cluster,
                                      const failover::MemberInfo& primary,
                                      const ExpectedNode& node) {
  const auto taken = [&](uint16_t port) {
    return port <= 1024 || port == node.port ||
           std::ranges::any_of(cluster.members(), [&](const auto& member) {
             const failover::MemberInfo& info = member.second.info;
             return (info.raft_host == node.host && info.raft_port == port) ||
                    (info.listen_host == node.host && info.listen_port == port);
           });
  };
  auto port = static_cast<uint16_t>(node.port + primary.raft_port - primary.listen_port);
  while (taken(port)) {
    ++port;
  }
  return {node.host, port};
}

std::string ShellWord(const identity::Endpoint& address) {
  std::string word = "'";
  for (const char c : address.Format()) {
    word += c == '\'' ? std::string("'\\''") : std::string(1, c);
  }
  return word + "'";
}

std::string JoinCommand(const failover::ClusterState& cluster, const failover::MemberInfo& primary,
                        const ExpectedNode& node, const std::string& token) {
  std::string command = "pgquorum cluster join --data \"$PGDATA\" --node-id " + node.name;
  if (node.role != failover::NodeRole::kFollower) {
    command += std::string(" --") + ToString(node.role);
  }
  command += " --listen " + ShellWord({node.host, node.port});
  command += " --raft " + ShellWord(SuggestRaftAddress(cluster, primary, node));
  command += " --cluster-address " + ShellWord({primary.raft_host, primary.raft_port});
  if (SettingInForce("pgquorum.tls") == "off") {
    command += " --insecure";
  }
  return command + " --token " + token;
}

Result<ExpectedNode> ReadExpectedNode(const FunctionCall& call, int64_t now_us) {
  for (const char* argument : {"node", "address", "role", "ttl"}) {
    if (!call.Text(argument)) {
      return Status::Error("22004", std::string(argument) + " must not be null");
    }
  }
  const std::string text = call.Text("address").value_or("");
  const Result<identity::Endpoint> address = identity::Endpoint::Parse(text);
  if (!address.ok()) {
    return Status::Error("22023", "invalid address \"" + text + "\"")
        .WithHint("Use HOST:PORT with the node's PostgreSQL port, and brackets around IPv6.");
  }
  const Result<failover::NodeRole> role = failover::ParseNodeRole(call.Text("role").value_or(""));
  const int64_t ttl_s = call.Integer("ttl").value_or(0) / 1000;
  if (Status valid = role.ok() ? CheckTokenLifetime(ttl_s) : role.status(); !valid.ok()) {
    return valid;
  }
  return ExpectedNode{
      call.Text("node").value_or(""), address.value().host, address.value().port, role.value(), "",
      now_us + ttl_s * 1'000'000};
}

Result<CommandPlan> AddNode(const FunctionCall& call, const NodeState& state) {
  const int64_t now_us = UnixMicroseconds();
  Result<ExpectedNode> read = ReadExpectedNode(call, now_us);
  const Result<transport::JoinToken> token =
      read.ok() ? NewJoinToken(state.cluster) : read.status();
  if (!token.ok()) {
    return token.status();
  }
  const auto expected = static_cast<std::size_t>(std::ranges::count_if(
      ExpectedNodes(state.cluster),
      [now_us](const ExpectedNode& other) { return !other.Expired(now_us); }));
  if (Status room = CheckMemberLimit(state.cluster.members().size() + expected); !room.ok()) {
    return room;
  }
  ExpectedNode& node = read.value();
  node.token_hash = token.value().SecretHash();
  const Result<failover::PutRecord> put = Reserve(state.cluster, node, now_us);
  if (!put.ok()) {
    return put.status();
  }
  const failover::Member* primary = state.cluster.FindMember(state.cluster.rule().primary);
  if (primary == nullptr) {
    return Status::Error("55000", "the cluster has no primary");
  }
  const std::string place =
      ToString(node.role) + (" at " + identity::Endpoint{node.host, node.port}.Format());
  CommandPlan plan{put.value()};
  plan.completion = [command =
                         JoinCommand(state.cluster, primary->info, node, token.value().Format())](
                        const NodeState&) { return Outcome(command); };
  plan.summary = "node " + node.name + " would be expected as " + place;
  plan.change = {"expected node " + node.name, "", place};
  return plan;
}

Result<CommandPlan> CancelAddNode(const FunctionCall& call, const NodeState& state) {
  const std::string name = call.Text("node").value_or("");
  const failover::PutRecord cancel = CancelReservation(state.cluster, name);
  if (cancel.expected_version == 0) {
    return Status::Error("42704", "node \"" + name + "\" is not expected")
        .WithHint(state.cluster.FindMember(name) != nullptr
                      ? "It has joined. system.remove_member() removes it."
                      : "system.expected_nodes lists the nodes that have not joined yet.");
  }
  CommandPlan plan{cancel};
  plan.change = {"expected node " + name, "expected", ""};
  return plan;
}

const RegisteredCommand kAddNode("add_node", AddNode);
const RegisteredCommand kCancelAddNode("cancel_add_node", CancelAddNode);

}  // namespace
}  // namespace pgquorum::consensus
