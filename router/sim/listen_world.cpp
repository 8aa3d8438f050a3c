#include "router/sim/listen_world.h"

#include <algorithm>
#include <list>

#include "router/sim/network.h"
#include "router/subscriptions.h"

namespace pgquorum::router::sim {
namespace {

DataNode ListenNode(uint64_t id) {
  DataNode node;
  node.id = id;
  return node;
}

// Notifications are numbered from 1.
struct ListeningClient final : Subscriber {
  void OnNotified() override {}
  void OnNotificationsLost(const Status& /*why*/) override { lost = true; }

  uint32_t id = 0;
  uint64_t owed_from = 0;  // 0: its LISTEN has not returned
  std::vector<uint64_t> received;
  bool lost = false;
};

struct ListenConnection {
  template <typename T>
  void Say(Topic topic, const T& value) const {
    pipe->to_router += Frame(kControlMessage, ControlBody(topic, value));
  }

  std::shared_ptr<Pipe> pipe;
  uint64_t node = 0;
  std::optional<Purpose> purpose = {};
  std::optional<QueueState> queue = {};
  bool listens = false;
  bool sealed = false;  // also after the connection has broken: no run outlasts the lease
  bool revoked = false;
};

class ListenWorld {
 public:
  ListenWorld(uint64_t seed, bool faults)
      : random_(seed),
        faults_(faults),
        network_(seed, [this](const DataNode& node, Service, std::shared_ptr<Pipe> pipe) {
          connections_.push_back({std::move(pipe), node.id});
        }) {}

  ListenResult Run() {
    constexpr int kBusyMs = 2000;
    constexpr int kQuietMs = 500;
    for (int ms = 0; ms < kBusyMs + kQuietMs; ++ms) {
      if (ms < kBusyMs) {
        Act();
      }
      for (ListenConnection& connection : connections_) {
        Serve(connection);
      }
      StepSwitchover();
      StepRouter();
    }
    for (const ListeningClient& client : clients_) {
      Judge(client);
    }
    return result_;
  }

 private:
  uint64_t primary() const { return epoch_ % 2 + 1; }

  void Act() {
    const bool attached = !subscriptions_.ListensElsewhere(primary());
    if (random_.Chance(1, 50) && !sealing_ && view_.primary() != nullptr &&
        view_.primary()->node().id == primary()) {
      ListeningClient& client = clients_.emplace_back();
      client.id = static_cast<uint32_t>(clients_.size());
      subscriptions_.Subscribe({&client, client.id, 1, "db", primary()}, {client.id, {{"c"}}});
    }
    if (random_.Chance(1, 30) && !sealing_ && (faults_ || attached) &&
        std::ranges::none_of(connections_, &ListenConnection::sealed)) {
      Notify();
    }
    sealing_ = sealing_ || (random_.Chance(1, 100) && (faults_ || attached));
    if (faults_ && random_.Chance(1, 500)) {
      ChangePrimary(true);
    }
    if (faults_ && random_.Chance(1, 100) && !connections_.empty()) {
      Pipe& pipe =
          *std::next(connections_.begin(), static_cast<long>(random_.Below(connections_.size())))
               ->pipe;
      pipe.to_router.clear();
      pipe.peer_closed = true;
    }
  }

  void Notify() {
    queue_used_ = true;
    ++sent_;
    for (const ListenConnection& connection : connections_) {
      if (connection.listens && !connection.pipe->peer_closed) {
        connection.Say(Topic::kNotification,
                       Notification{1, Terminated("c") + Terminated(std::to_string(sent_)), {}});
      }
    }
  }

  void ChangePrimary(bool crash) {
    connections_.remove_if([&](const ListenConnection& connection) {
      if (connection.node == primary()) {
        connection.pipe->to_router.resize(crash ? 0 : connection.pipe->to_router.size());
        connection.pipe->peer_closed = true;
      }
      return connection.node == primary();
    });
    ++epoch_;
    queue_used_ = sealing_ = false;
  }

  void StepSwitchover() {
    const auto is_done = [](const ListenConnection& c) {
      return !c.queue || c.pipe->peer_closed ||
             (c.sealed && !c.revoked && c.pipe->to_router.empty());
    };
    if (sealing_ && random_.Chance(1, 20)) {
      sealing_ = false;
    } else if (sealing_ && random_.Chance(1, 10) && std::ranges::all_of(connections_, is_done)) {
      ++result_.switchovers;
      ChangePrimary(false);
    }
  }

  void Serve(ListenConnection& connection) {
    Pipe& pipe = *connection.pipe;
    pipe.peer_closed = pipe.peer_closed || pipe.ended();
    if (!connection.purpose) {
      if (const std::optional<ProxyLogin> login = TakeLogin(pipe)) {
        connection.purpose = login->purpose;
        pipe.peer_closed =
            pipe.peer_closed || (login->purpose == Purpose::kListen &&
                                 (connection.node != primary() || login->boot_id != epoch_));
      }
    }
    if (!connection.purpose || pipe.peer_closed) {
      return;
    }
    while (const std::optional<Message> request = pipe.arrived.Peek()) {
      pipe.arrived.Consume(*request);
      Obey(connection, static_cast<Topic>(request->body()[0]), request->body().substr(1));
    }
    if (connection.purpose == Purpose::kControl && random_.Chance(1, 10)) {
      const bool writable = connection.node == primary();
      connection.Say(Topic::kTopology,
                     Topology{{0, epoch_}, epoch_, {ListenNode(1), ListenNode(2)}});
      connection.Say(Topic::kNodeStatus, NodeStatus{epoch_,
                                                    !writable,
                                                    true,
                                                    writable,
                                                    {0, epoch_},
                                                    writable && sealing_,
                                                    {},
                                                    100,
                                                    0,
                                                    false,
                                                    Allowance()});
    } else if (connection.queue && connection.sealed != sealing_ && !connection.revoked) {
      connection.Say(Topic::kSeal, sealing_);
      (sealing_ ? connection.sealed : connection.revoked) = true;
    }
  }

  void Obey(ListenConnection& connection, Topic topic, std::string_view payload) {
    if (topic == Topic::kChannels) {
      const auto change = Decode<ChannelChange>(payload).value_or(ChannelChange());
      connection.listens =
          (connection.listens || !change.listen.empty()) && change.unlisten.empty();
      const QueueState queue = connection.queue.value_or(QueueState{queue_used_, {0, epoch_}});
      connection.queue = queue;
      connection.Say(topic, queue);
    } else if (topic == Topic::kSeal) {
      connection.sealed = connection.revoked = false;
    } else if (const auto answer = Decode<Answer>(payload); answer && answer->error.ok()) {
      std::next(clients_.begin(), static_cast<long>(answer->ticket) - 1)->owed_from = sent_ + 1;
    }
  }

  void StepRouter() {
    network_.Step();
    if (network_.NowMs() % 50 == 2) {
      view_.Tick();
    }
    if (view_.Refresh()) {
      subscriptions_.FollowView();
    }
    for (auto client = clients_.begin(); counters_.notification_bytes != 0; ++client) {
      const std::string messages = subscriptions_.Take(client->id, {"c"});
      for (std::string_view rest = messages; const auto message = FirstMessage(rest);) {
        rest.remove_prefix(message->size());
        client->received.push_back(std::stoull(std::string(message->body().substr(6))));
      }
    }
    subscriptions_.EndTurn();
  }

  void Judge(const ListeningClient& client) {
    result_.lost_clients += client.lost ? 1 : 0;
    uint64_t next =
        std::min(client.owed_from, client.received.empty() ? UINT64_MAX : client.received[0]);
    const bool gapless =
        std::ranges::all_of(client.received, [&next](uint64_t number) { return number == next++; });
    if (client.owed_from != 0 && (!gapless || (!client.lost && next != sent_ + 1))) {
      result_.violation = "client " + std::to_string(client.id) + " missed a notification";
    }
  }

  Random random_;
  bool faults_;
  std::list<ListenConnection> connections_;
  std::list<ListeningClient> clients_;
  Network network_;
  ClusterView view_{network_, ListenNode(1)};
  SessionCounters counters_;
  Subscriptions subscriptions_{network_, view_, counters_};
  ListenResult result_;
  uint64_t epoch_ = 1;
  uint64_t sent_ = 0;
  bool queue_used_ = false;
  bool sealing_ = false;
};

}  // namespace

ListenResult RunListenWorld(uint64_t seed, bool faults) {
  return ListenWorld(seed, faults).Run();
}

}  // namespace pgquorum::router::sim
