// Nodes that system.add_node() has announced. Each is one record, which reserves a name and an
// address and is the only thing that its join token admits.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "cluster/failover/cluster_state.h"
#include "cluster/failover/node_role.h"

namespace pgquorum::failover {

inline constexpr std::size_t kMaxExpectedNodes = 64;

struct ExpectedNode {
  std::string name;
  std::string host;
  uint16_t port = 0;
  NodeRole role = NodeRole::kFollower;
  std::string token_hash;  // 32 bytes
  int64_t expires_us = 0;
  bool operator==(const ExpectedNode&) const = default;

  bool Expired(int64_t now_us) const { return expires_us < now_us; }
};

std::string Encode(const ExpectedNode& node);
std::optional<ExpectedNode> DecodeExpectedNode(std::string_view bytes);

// Expired ones too: they stay until they are replaced or cancelled, or the next node joins.
std::vector<ExpectedNode> ExpectedNodes(const ClusterState& cluster);

// Refuses whatever would make the node's join fail.
Result<PutRecord> Reserve(const ClusterState& cluster, const ExpectedNode& node, int64_t now_us);
// Fails with 40001 if the node has joined meanwhile.
PutRecord CancelReservation(const ClusterState& cluster, std::string_view name);

// The token is that of a reservation that has not expired.
bool IsReservedToken(const ClusterState& cluster, const AddMember& add);
// Fails if the token is reserved for another node, or the name or address for another token.
Status CheckReservations(const ClusterState& cluster, const AddMember& add);

}  // namespace pgquorum::failover

#include "base/pure.h"
