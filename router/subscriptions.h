// LISTEN without a backend: one connection to the primary receives a database's notifications for
// all clients. It follows a switchover only with proof that it has missed none.
#pragma once

#include <cstdint>
#include <deque>
#include <list>
#include <map>
#include <memory>
#include <set>
#include <string>

#include "router/cluster_view.h"
#include "router/counter_report.h"

namespace pgquorum::router {

// Of all clients together. Beyond it, the one with the longest backlog is disconnected.
inline constexpr std::size_t kMaxNotificationBytes = std::size_t{256} << 20;

// Called only from Subscriptions::EndTurn().
class Subscriber {
 public:
  virtual ~Subscriber() = default;
  virtual void OnNotified() = 0;
  // Its subscription has ended.
  virtual void OnNotificationsLost(const Status& why) = 0;
};

class Subscriptions {
 public:
  struct Origin {
    Subscriber* subscriber = nullptr;
    uint32_t client = 0;
    uint32_t database_oid = 0;
    std::string database;
    uint64_t node = 0;  // that gets the answer
  };

  Subscriptions(Platform& platform, ClusterView& view, SessionCounters& counters);
  ~Subscriptions();

  void Subscribe(const Origin& origin, Question<Subscription> question);
  void Leave(uint32_t client);
  // The client's waiting messages, up to about a window. `channels` are those
  // that it has committed.
  std::string Take(uint32_t client, const std::vector<std::string>& channels);

  void FollowView();
  void EndTurn();
  bool ListensElsewhere(uint64_t node) const;

 private:
  class Link;
  struct Waiting {
    std::string channel;
    std::string message;
    std::size_t bytes() const { return 2 * sizeof(Waiting) + message.size(); }
  };
  struct Inbox {
    Subscriber* subscriber = nullptr;
    uint32_t database_oid = 0;
    Subscription subscription;
    std::list<Waiting> backlog;
    std::size_t bytes = 0;
    Status loss;
  };

  void Deliver(uint32_t client, const Notification& notification);
  void Lose(uint32_t client, const Status& why);

  Platform& platform_;
  ClusterView& view_;
  SessionCounters& counters_;
  std::map<uint32_t, std::unique_ptr<Link>> links_;  // by database
  std::map<uint32_t, Inbox> inboxes_;                // by client
  std::set<uint32_t> due_;                           // clients with news
};

}  // namespace pgquorum::router

#include "base/pure.h"
