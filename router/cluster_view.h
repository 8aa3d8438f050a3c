// The cluster as the router sees it, through a control connection to each data node.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "router/server_link.h"
#include "router/session_control.h"

namespace pgquorum::router {

class ControlLink final : public ServerLink {
 public:
  // Without a value if the connection was lost.
  using Reply = std::function<void(std::optional<std::string_view>)>;

  ControlLink(Platform& platform, uint64_t router_node, DataNode node,
              std::function<void()> changed)
      : platform_(platform),
        router_node_(router_node),
        node_(std::move(node)),
        changed_(std::move(changed)) {}

  // Connects, or gives up a silent connection.
  void Tick();
  void Close();
  // Only while status() has a value.
  void Ask(const std::string& request, Reply reply);

  // The server is connected, and knows session_control.h.
  bool serves_sessions() const { return status_ && status_->allowance; }
  // Dropped unless it serves_sessions().
  template <typename T>
  void Tell(Topic topic, const T& value) {
    if (serves_sessions()) {
      Send(Frame(kControlMessage, ControlBody(topic, value)));
    }
  }
  void TellDemand(const Demand& demand);
  // True once for each connection, which then needs the list of clients.
  bool TakeNewConnection() { return serves_sessions() && !std::exchange(knows_clients_, true); }
  std::vector<Question<ClientSignal>> TakeSignals() { return std::exchange(signals_, {}); }

  const DataNode& node() const { return node_; }
  void SetNode(const DataNode& node) { node_ = node; }
  // Both are empty without a connection.
  const std::optional<NodeStatus>& status() const { return status_; }
  const std::optional<Topology>& topology() const { return topology_; }
  std::optional<LocalConfig> TakeConfig() { return std::exchange(config_, std::nullopt); }
  // Its heartbeats arrive.
  bool responsive() const;
  const Status& last_error() const { return last_error_; }

 private:
  void OnMessage(const Message& message) override;
  void OnLost(const Status& why) override;

  Platform& platform_;
  uint64_t router_node_;
  DataNode node_;
  std::function<void()> changed_;
  std::optional<NodeStatus> status_;
  std::optional<Topology> topology_;
  std::optional<LocalConfig> config_;
  std::deque<Reply> replies_;                    // bounded by the pending logins
  std::vector<Question<ClientSignal>> signals_;  // one for each of the server's processes at most
  Demand demand_;
  bool knows_clients_ = false;
  Status last_error_;
  int64_t heard_ms_ = 0;
  int64_t retry_ms_ = 0;
};

class ClusterView {
 public:
  using Links = std::map<uint64_t, std::unique_ptr<ControlLink>>;

  ClusterView(Platform& platform, const DataNode& self);

  void Tick();
  // Takes in what the links have heard. False if they have heard nothing.
  bool Refresh();

  const Topology& topology() const { return topology_; }
  const Links& links() const { return links_; }
  ControlLink* Find(uint64_t node) const;
  ControlLink& own() const { return *links_.at(self_); }
  // The node that is writable in the highest epoch; null if none is.
  ControlLink* primary() const { return primary_; }
  // Beyond router_max_lag. Without a primary, as last judged with one.
  bool Lags(const ControlLink& standby) const;
  // It has what the primary had a moment ago, so it will soon have the rest.
  bool KeepsUp(const ControlLink& standby) const;
  // Dropped if the node cannot be reached: the backend that asks then gives up.
  void SendAnswer(uint64_t node, const Answer& answer) const;

 private:
  void FollowMembers();
  void FollowPrimary();

  Platform& platform_;
  uint64_t self_;
  Links links_;
  Topology topology_;
  ControlLink* primary_ = nullptr;
  std::vector<uint64_t> lagging_;
  // The primary's last heartbeat, and two samples of earlier ones.
  WalPosition last_position_, sampled_position_, older_position_;
  int64_t sample_ms_ = 0;
  bool changed_ = false;
};

}  // namespace pgquorum::router

#include "base/pure.h"
