// Keeps a router's transactions at its own node, as far as all nodes still get their shares
// (docs/design/0062). Another node costs a TLS hop, and more connections to the shard groups.
#pragma once

#include <cstdint>
#include <optional>
#include <span>

namespace pgquorum::router {

// The requests that one node's router has spread in the last six seconds or so.
class OfferedLoad {
 public:
  // At each tick, with NodeStatus::spread_requests if the node is connected.
  void Sample(std::optional<uint64_t> total);
  // The server decides: its total starts at 1, and is 0 unless standbys coordinate.
  bool is_counted() const { return total_ != 0; }
  int64_t requests() const { return static_cast<int64_t>(requests_); }

 private:
  uint64_t total_ = 0;
  double requests_ = 0;
};

struct NodeShare {
  uint64_t node = 0;
  int64_t share = 0;
  int64_t offered = 0;  // by its router
};

// Turns the nodes' shares of all requests into their shares of this router's: its node keeps up to
// its fair part, and the surplus fills what the others lack. False if it changes nothing, because
// `own` is not among them or no other router has work.
bool PreferOwnNode(uint64_t own, std::span<NodeShare> nodes);

}  // namespace pgquorum::router

#include "base/pure.h"
