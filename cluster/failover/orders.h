// Commands of an operator that outlive the call: each is a record, which the node that it concerns
// carries out and updates by compare-and-set (docs/design/0001).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "cluster/failover/cluster_state.h"

namespace pgquorum::failover {

struct Order {
  // There is one kStop and one kSwitchover in the cluster, and one of the others for each node.
  enum class Kind : uint8_t { kDrain, kStop, kReinitialize, kPrepare, kSwitchover };
  enum class State : uint8_t { kPending, kRunning, kSucceeded, kFailed, kMissed };

  Kind kind = Kind::kDrain;
  NodeId node;   // zero for a switchover to the best node
  RequestId id;  // also of the switchover that it leads to
  State state = State::kPending;
  std::string requested_by;
  int64_t requested_us = 0;
  // kDrain: when sessions are ended. kSwitchover: when it begins. Others: when it expires.
  int64_t due_us = 0;
  // The checks were made for this epoch, and for this start of the node.
  Epoch epoch;
  BootId boot;
  Lsn lsn;               // kPrepare: the redo point of the primary's checkpoint
  std::string detail;    // why it failed
  uint64_t version = 0;  // of its record; 0: there is none yet

  bool operator==(const Order&) const = default;
  bool open() const { return state == State::kPending || state == State::kRunning; }
};
const char* ToString(Order::State state);

std::optional<Order> FindOrder(const ClusterState& cluster, Order::Kind kind, NodeId node = {});

// All three fail with 40001 if the record has changed since `order` was read.
PutRecord StoreOrder(const Order& order);
PutRecord MoveOrder(Order order, Order::State state, std::string detail = "");
PutRecord RemoveOrder(const Order& order);

// Without the kind and the version, which the record has.
std::optional<Order> DecodeOrder(std::string_view bytes);

// The switchover that a kDrain or kSwitchover order asks for.
RequestFailover SwitchoverOf(const Order& order, NodeId target, int64_t now_us);

// This start of the node has accepted an order to replace its data, and no failover began since.
bool MustReinitialize(const ClusterState& cluster, NodeId node, BootId boot);

}  // namespace pgquorum::failover

#include "base/pure.h"
