#include "cluster/failover/orders.h"

#include <array>
#include <utility>

#include "base/bytes.h"
#include "cluster/failover/node_records.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr uint8_t kOrderFormat = 1;
constexpr std::size_t kMaxOrderText = 400;

PutRecord RecordOfOrder(Order::Kind kind, NodeId node) {
  PutRecord put;
  switch (kind) {
    case Order::Kind::kDrain:
      put.space = kDrainSpace;
      break;
    case Order::Kind::kStop:
      put.space = "stop";
      break;
    case Order::Kind::kReinitialize:
      put.space = "reinitialize";
      break;
    case Order::Kind::kPrepare:
      put.space = "prepare_failover";
      break;
    case Order::Kind::kSwitchover:
      put.space = "scheduled_switchover";
      break;
  }
  const bool single = kind == Order::Kind::kStop || kind == Order::Kind::kSwitchover;
  put.key = single ? "cluster" : NodeKey(node);
  return put;
}

// Cuts between UTF-8 characters.
std::string_view OrderText(std::string_view text) {
  std::size_t size = std::min(text.size(), kMaxOrderText);
  while (size > 0 && size < text.size() && (static_cast<uint8_t>(text[size]) & 0xC0) == 0x80) {
    --size;
  }
  return text.substr(0, size);
}

}  // namespace

const char* ToString(Order::State state) {
  constexpr std::array kNames = {"pending", "running", "succeeded", "failed", "missed"};
  return kNames.at(static_cast<std::size_t>(state));
}

PutRecord RemoveOrder(const Order& order) {
  PutRecord put = RecordOfOrder(order.kind, order.node);
  put.expected_version = order.version;
  return put;
}

PutRecord StoreOrder(const Order& order) {
  ByteWriter out;
  out.U8(kOrderFormat);
  out.U8(static_cast<uint8_t>(order.state));
  out.U64(order.node.value());
  out.U64(order.id.value());
  out.I64(order.requested_us);
  out.I64(order.due_us);
  out.U64(order.epoch.number);
  out.U64(order.epoch.generation);
  out.U64(order.boot.value());
  out.U64(order.lsn.value());
  out.Bytes(OrderText(order.requested_by));
  out.Bytes(OrderText(order.detail));
  PutRecord put = RemoveOrder(order);
  put.value = std::move(out).Take();
  return put;
}

PutRecord MoveOrder(Order order, Order::State state, std::string detail) {
  order.state = state;
  order.detail = std::move(detail);
  return StoreOrder(order);
}

// Fields that a newer version appends are ignored.
std::optional<Order> DecodeOrder(std::string_view bytes) {
  ByteReader in(bytes);
  Order order;
  const uint8_t format = in.U8();
  order.state = static_cast<Order::State>(in.U8());
  order.node = NodeId(in.U64());
  order.id = RequestId(in.U64());
  order.requested_us = in.I64();
  order.due_us = in.I64();
  order.epoch.number = in.U64();
  order.epoch.generation = in.U64();
  order.boot = BootId(in.U64());
  order.lsn = Lsn(in.U64());
  order.requested_by = in.Bytes(kMaxOrderText);
  order.detail = in.Bytes(kMaxOrderText);
  if (!in.ok() || format != kOrderFormat || order.state > Order::State::kMissed) {
    return std::nullopt;
  }
  return order;
}

std::optional<Order> FindOrder(const ClusterState& cluster, Order::Kind kind, NodeId node) {
  const PutRecord where = RecordOfOrder(kind, node);
  const Record* record = cluster.records().Find(where.space, where.key);
  std::optional<Order> order = record == nullptr ? std::nullopt : DecodeOrder(record->value);
  if (order) {
    order->kind = kind;
    order->version = record->version;
  }
  return order;
}

RequestFailover SwitchoverOf(const Order& order, NodeId target, int64_t now_us) {
  return {order.id, RequestKind::kSwitchover, target, false, order.requested_by, now_us};
}

bool MustReinitialize(const ClusterState& cluster, NodeId node, BootId boot) {
  const std::optional<Order> order = FindOrder(cluster, Order::Kind::kReinitialize, node);
  return order && order->state == Order::State::kRunning && order->boot == boot &&
         order->epoch == cluster.highest_epoch() && cluster.appointment().node != node;
}

}  // namespace pgquorum::failover
