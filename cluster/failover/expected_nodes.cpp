#include "cluster/failover/expected_nodes.h"

#include <algorithm>

#include "base/bytes.h"
#include "cluster/failover/node_name.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr char kExpectedSpace[] = "expected_node";
constexpr uint8_t kExpectedVersion = 1;
constexpr std::size_t kMaxHostLength = 255;

// The host becomes a word of a shell command.
bool IsPlainHost(const std::string& host) {
  return !host.starts_with('-') && std::ranges::all_of(NormalizedName(host), [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '_' || c == '.' || c == ':';
  });
}

AddMember JoinOf(const ExpectedNode& node, int64_t now_us) {
  AddMember add{node.token_hash, 0, {}, now_us};
  add.info.name = node.name;
  add.info.listen_host = node.host;
  add.info.listen_port = node.port;
  // The node chooses its Raft address when it joins. No member has this one.
  add.info.raft_host = "(expected)";
  add.info.raft_port = 1;
  add.info.kind = node.role == NodeRole::kWitness ? MemberKind::kWitness : MemberKind::kData;
  add.info.voting = node.role != NodeRole::kObserver;
  return add;
}

Status Reserved(const std::string& what, const ExpectedNode& node) {
  return Status::Error("42710", what + " is reserved for the expected node \"" + node.name + "\"")
      .WithHint("Use the token that system.add_node() returned, or call system.cancel_add_node('" +
                node.name + "').");
}

}  // namespace

std::string Encode(const ExpectedNode& node) {
  ByteWriter out;
  out.U8(kExpectedVersion);
  out.Bytes(node.name);
  out.Bytes(node.host);
  out.U32(node.port);
  out.U8(static_cast<uint8_t>(node.role));
  out.Bytes(node.token_hash);
  out.U64(static_cast<uint64_t>(node.expires_us));
  return std::move(out).Take();
}

std::optional<ExpectedNode> DecodeExpectedNode(std::string_view bytes) {
  ByteReader in(bytes);
  ExpectedNode node;
  const uint8_t version = in.U8();
  node.name = in.Bytes(kMaxTextLength);
  node.host = in.Bytes(kMaxTextLength);
  const uint32_t port = in.U32();
  node.port = static_cast<uint16_t>(port);
  node.role = static_cast<NodeRole>(in.U8());
  node.token_hash = in.Bytes(kMaxTextLength);
  node.expires_us = static_cast<int64_t>(in.U64());
  const bool valid = in.Finished() && version == kExpectedVersion && port == node.port &&
                     node.role <= NodeRole::kWitness;
  return valid ? std::optional(node) : std::nullopt;
}

std::vector<ExpectedNode> ExpectedNodes(const ClusterState& cluster) {
  std::vector<ExpectedNode> nodes;
  for (const auto& [key, record] : cluster.records().InSpace(kExpectedSpace)) {
    if (std::optional<ExpectedNode> node = DecodeExpectedNode(record.value)) {
      nodes.push_back(std::move(*node));
    }
  }
  return nodes;
}

PutRecord CancelReservation(const ClusterState& cluster, std::string_view name) {
  const std::string key = NormalizedName(name);
  const Record* record = cluster.records().Find(kExpectedSpace, key);
  return {kExpectedSpace, key, "", record != nullptr ? record->version : 0, std::nullopt};
}

Result<PutRecord> Reserve(const ClusterState& cluster, const ExpectedNode& node, int64_t now_us) {
  if (node.name.empty() || node.name.size() > kMaxNameLength) {
    return Status::Error("22023", "a node name has 1 to 31 characters");
  }
  if (node.host.size() > kMaxHostLength || !IsPlainHost(node.host)) {
    return Status::Error("22023", "invalid host in the address of a node")
        .WithHint("Use a DNS name or an IP address.");
  }
  const AddMember join = JoinOf(node, now_us);
  if (Status free = CheckReservations(cluster, join); !free.ok()) {
    return free;
  }
  PutRecord put = CancelReservation(cluster, node.name);
  if (put.expected_version == 0 &&
      cluster.records().InSpace(kExpectedSpace).size() >= kMaxExpectedNodes) {
    return Status::Error("53400", "too many nodes are expected")
        .WithHint("Cancel some of system.expected_nodes with system.cancel_add_node().");
  }
  put.value = Encode(node);
  ClusterState rehearsal = cluster;
  Status joins = rehearsal.Apply(rehearsal.applied_index() + 1, put).status;
  if (joins.ok()) {
    joins = rehearsal.Apply(rehearsal.applied_index() + 1, join).status;
  }
  return joins.ok() ? Result<PutRecord>(put) : joins;
}

bool IsReservedToken(const ClusterState& cluster, const AddMember& add) {
  return std::ranges::any_of(ExpectedNodes(cluster), [&](const ExpectedNode& node) {
    return node.token_hash == add.token_hash && !node.Expired(add.now_us);
  });
}

Status CheckReservations(const ClusterState& cluster, const AddMember& add) {
  std::vector<ExpectedNode> nodes = ExpectedNodes(cluster);
  std::erase_if(nodes, [&](const ExpectedNode& node) { return node.Expired(add.now_us); });
  const auto at_address = [&](const ExpectedNode& node) {
    return node.host == add.info.listen_host && node.port == add.info.listen_port;
  };
  const auto own = std::ranges::find(nodes, add.token_hash, &ExpectedNode::token_hash);
  if (own != nodes.end()) {
    if (own->name == add.info.name && at_address(*own) && own->role == RoleOf(add.info)) {
      return Status::Ok();
    }
    return Status::Error("22023", "the join token is for another node")
        .WithDetail("It admits the " + std::string(ToString(own->role)) + " \"" + own->name +
                    "\" at host " + own->host + ", port " + std::to_string(own->port) + ".")
        .WithHint("Keep --node-id, --listen and the role that system.add_node() returned.");
  }
  for (const ExpectedNode& node : nodes) {
    if (NormalizedName(node.name) == NormalizedName(add.info.name)) {
      return Reserved("the name", node);
    }
    if (at_address(node)) {
      return Reserved("the address", node);
    }
  }
  return Status::Ok();
}

}  // namespace pgquorum::failover
