#include "bgworkers/consensus/registry.h"

#include <algorithm>
#include <charconv>

#include "cluster/policy/health_policy.h"
#include "raftlog/runtime/host.h"
#include "cluster/failover/topology.h"

namespace pgquorum::consensus {

failover::TimeNs NodeState::Now() const {
  const failover::PeerView* own = FindPeer(self);
  return own == nullptr ? 0 : own->received_at;
}

const failover::PeerView* NodeState::FindPeer(failover::NodeId node) const {
  const auto found = peers.find(node);
  return found == peers.end() ? nullptr : &found->second;
}

const failover::NodeReport* NodeState::FreshReport(failover::NodeId node) const {
  const failover::PeerView* peer = FindPeer(node);
  const bool fresh = peer != nullptr && peer->report && peer->reset_at == 0 &&
                     peer->Age(Now()) <= kStaleHeartbeats * cluster.settings().heartbeat_interval;
  return fresh ? &*peer->report : nullptr;
}

bool NodeState::IsLeader() const {
  return raft->role == raft::Role::kLeader;
}

bool NodeState::IsWorkingCopy(failover::NodeId node) const {
  const failover::Member* member = cluster.FindMember(node);
  const failover::NodeReport* report = FreshReport(node);
  return member != nullptr && member->state != failover::MemberState::kLeaving &&
         report != nullptr && (node == cluster.appointment().node || ReceivesWal(cluster, *report));
}

int64_t NodeState::SpareCopies() const {
  return std::ranges::count_if(cluster.members(),
                               [this](const auto& m) { return IsWorkingCopy(m.first); }) -
         static_cast<int64_t>(cluster.settings().replication_factor);
}

bool NodeState::HasQuorum(double share) const {
  const auto has_majority = [&](const std::vector<failover::NodeId>& voters) {
    const auto heard = std::ranges::count_if(
        voters, [this](failover::NodeId node) { return FreshReport(node) != nullptr; });
    return static_cast<double>(heard) > share * static_cast<double>(voters.size());
  };
  return has_majority(raft_voters.current) &&
         (raft_voters.outgoing.empty() || has_majority(raft_voters.outgoing));
}

std::string_view NodeState::Gossip(failover::NodeId node, const std::string& topic) const {
  const failover::NodeReport* report = FreshReport(node);
  if (report == nullptr) {
    return {};
  }
  const auto found = report->gossip.find(topic);
  return found == report->gossip.end() ? std::string_view() : found->second;
}

Result<const failover::Member*> NodeState::NamedMember(const FunctionCall& call,
                                                       const std::string& argument) const {
  const std::string name = call.Text(argument).value_or("");
  if (name.empty()) {
    return Status::Error("22004", "a node must be named")
        .WithHint("system.cluster_members lists the nodes.");
  }
  const failover::Member* member = cluster.FindMember(name);
  if (member == nullptr) {
    return Status::Error("22023", "there is no member \"" + name + "\"")
        .WithHint("system.cluster_health lists the members.");
  }
  return member;
}

FunctionCall CallOf(const shared::RequestArguments& request) {
  return {request.user.view(), {request.values, request.values_size}};
}

FunctionCall::FunctionCall(std::string_view user, std::string_view encoded_arguments)
    : user_(user) {
  shared::RowReader reader(encoded_arguments);
  shared::Cell name;
  while (reader.Next(name)) {
    for (shared::Cell value; reader.Next(value);) {
      if (!value.null) {
        arguments_.emplace(name.text, value.text);
      }
    }
  }
}

std::optional<std::string> FunctionCall::Text(const std::string& name) const {
  const auto found = arguments_.find(name);
  return found == arguments_.end() ? std::nullopt : std::optional(found->second);
}

std::optional<bool> FunctionCall::Bool(const std::string& name) const {
  const std::optional<std::string> text = Text(name);
  return text ? std::optional(*text == "t") : std::nullopt;
}

std::optional<int64_t> FunctionCall::Integer(const std::string& name) const {
  const std::string text = Text(name).value_or("");
  const char* last = text.data() + text.size();
  int64_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), last, value);
  return error == std::errc() && end == last ? std::optional(value) : std::nullopt;
}

}  // namespace pgquorum::consensus
