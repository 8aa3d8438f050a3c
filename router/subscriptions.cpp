#include "router/subscriptions.h"

#include <algorithm>
#include <utility>

#include "router/bug.h"
#include "router/client_errors.h"

#include "base/pure.h"

namespace pgquorum::router {

class Subscriptions::Link final : public ServerLink {
 public:
  Link(Subscriptions& all, const Origin& origin)
      : all_(all), database_oid_(origin.database_oid), database_(origin.database) {}

  // It takes effect with the server's answer, which follows every earlier notification.
  void Subscribe(const Origin& origin, Question<Subscription> question) {
    ChannelChange change;
    for (const std::string& name : question.subject.channels) {
      if (channels_[name].references++ == 0) {
        change.listen.push_back(name);
      }
    }
    encodings_.insert(question.subject.encoding);
    Request(std::move(change), {origin.client, origin.node, std::move(question)});
  }

  void Release(uint32_t client, const Subscription& subscription) {
    ChannelChange change;
    for (const std::string& name : subscription.channels) {
      Channel& channel = channels_[name];
      channel.clients.erase(client);
      if (--channel.references == 0) {
        change.unlisten.push_back(name);
        channels_.erase(name);
      }
    }
    if (!change.unlisten.empty()) {
      Request(std::move(change), {});
    }
  }

  void Follow() {
    const ControlLink* primary = all_.view_.primary();
    if (sealed_until_ms_ != 0 && !sealed() && !attached_) {
      return Fail(Status::Error("08006", "no new primary has taken over in time"));
    }
    if (primary == nullptr) {
      return;
    }
    if (connected() && (primary->node().id != node_ || primary->status()->boot_id != boot_id_)) {
      Fail(Status::Error("08006", "the primary has changed"));
    }
    if (!connected() && !unused() && primary->status()->admits_clients &&
        !(sealed() && primary->status()->paused)) {
      if (primary->serves_sessions()) {
        Connect(*primary);
      } else {
        GiveUp(Status::Error("0A000", "the primary runs an earlier release"));
      }
    }
  }

  bool unused() const { return channels_.empty() && pending_.empty(); }
  bool ListensElsewhere(uint64_t node) const { return attached_ ? node != node_ : sealed(); }

 private:
  struct Channel {
    std::size_t references = 0;  // by subscriptions, pending ones included
    std::set<uint32_t> clients;
  };
  struct Pending {
    uint32_t client = 0;  // 0: nobody waits
    uint64_t node = 0;
    Question<Subscription> question = {};
  };

  bool sealed() const { return all_.platform_.NowMs() < sealed_until_ms_; }

  void Request(ChannelChange change, Pending pending) {
    change.encodings.assign(encodings_.begin(), encodings_.end());
    Send(Frame(kControlMessage, ControlBody(Topic::kChannels, change)));
    pending_.push_back(std::move(pending));
  }

  void Connect(const ControlLink& primary) {
    node_ = primary.node().id;
    boot_id_ = primary.status()->boot_id;
    Open(all_.platform_, primary.node(),
         {.purpose = Purpose::kListen,
          .boot_id = boot_id_,
          .database_oid = database_oid_,
          .router_node = all_.view_.own().node().id},
         database_);
    ChannelChange change;
    for (const auto& [name, channel] : channels_) {
      change.listen.push_back(name);
    }
    std::deque<Pending> earlier = std::exchange(pending_, {});
    Request(std::move(change), {});
    for (Pending& pending : earlier) {
      if (pending.client != 0) {
        Request({}, std::move(pending));
      }
    }
  }

  void OnAnswer(const QueueState& queue) {
    // The last primary was sealed. No other may lie in between, and this one must have been silent.
    const bool late = queue.used && !PGQUORUM_ROUTER_BUG(kUsedQueueIgnored);
    const bool skips = queue.epoch > Epoch{epoch_.generation, epoch_.number + 1} &&
                       !PGQUORUM_ROUTER_BUG(kEpochSkipped);
    if (!std::exchange(attached_, true) && std::exchange(sealed_until_ms_, 0) != 0 &&
        (late || skips)) {
      return GiveUp(Status::Error("08006", "the router has reached the new primary too late"));
    }
    epoch_ = queue.epoch;
    Pending done = std::move(pending_.front());
    pending_.pop_front();
    const auto inbox = all_.inboxes_.find(done.client);
    if (inbox == all_.inboxes_.end()) {
      Release(done.client, done.question.subject);
    } else {
      Release(done.client, std::exchange(inbox->second.subscription, done.question.subject));
      for (const std::string& name : done.question.subject.channels) {
        channels_[name].clients.insert(done.client);
      }
    }
    all_.view_.SendAnswer(done.node, {done.question.ticket});
  }

  void OnNotification(const Notification& notification) {
    if (const auto channel = channels_.find(FieldReader(notification.text).String());
        channel != channels_.end()) {
      for (const uint32_t client : channel->second.clients) {
        all_.Deliver(client, notification);
      }
    }
  }

  void OnMessage(const Message& message) override {
    if (message.type == 'E') {
      return Fail(ErrorOf(message.body()));
    }
    if (message.type != kControlMessage || message.body().empty()) {
      return;
    }
    const auto topic = static_cast<Topic>(message.body()[0]);
    const std::string_view payload = message.body().substr(1);
    if (topic == Topic::kChannels && !pending_.empty()) {
      OnAnswer(Decode<QueueState>(payload).value_or(QueueState()));
    } else if (topic == Topic::kNotification) {
      OnNotification(Decode<Notification>(payload).value_or(Notification()));
    } else if (topic == Topic::kSeal && Decode<bool>(payload).value_or(false)) {
      sealed_until_ms_ = all_.platform_.NowMs() + kSealLeaseMs;
    } else if (topic == Topic::kSeal) {
      sealed_until_ms_ = PGQUORUM_ROUTER_BUG(kRevocationIgnored) ? sealed_until_ms_ : 0;
      Send(message.bytes);
    }
  }

  void OnLost(const Status& why) override {
    attached_ = false;
    if (!sealed() && !PGQUORUM_ROUTER_BUG(kSealAssumed)) {
      GiveUp(why);
    }
  }

  void GiveUp(const Status& why) {
    Disconnect();
    attached_ = false;
    sealed_until_ms_ = 0;
    channels_.clear();
    for (const Pending& pending : std::exchange(pending_, {})) {
      all_.view_.SendAnswer(pending.node, {pending.question.ticket, why});
    }
    const std::string detail = "The session may have missed a notification: " + why.message() + ".";
    for (auto& [client, inbox] : all_.inboxes_) {
      if (inbox.database_oid == database_oid_ &&
          !std::exchange(inbox.subscription, {}).channels.empty()) {
        all_.Lose(client, Shutdown(detail.c_str()));
      }
    }
  }

  Subscriptions& all_;
  uint32_t database_oid_;
  std::string database_;
  std::map<std::string, Channel, std::less<>> channels_;
  std::set<int32_t> encodings_;
  std::deque<Pending> pending_;  // a backend waits for each, or a client has left
  uint64_t node_ = 0;
  uint64_t boot_id_ = 0;
  Epoch epoch_;
  int64_t sealed_until_ms_ = 0;  // until then, the last primary lets nobody notify
  bool attached_ = false;        // the server has answered on this connection
};

Subscriptions::Subscriptions(Platform& platform, ClusterView& view, SessionCounters& counters)
    : platform_(platform), view_(view), counters_(counters) {}

Subscriptions::~Subscriptions() = default;

void Subscriptions::Subscribe(const Origin& origin, Question<Subscription> question) {
  if (question.subject.channels.empty()) {
    Leave(origin.client);
    return view_.SendAnswer(origin.node, {question.ticket});
  }
  std::unique_ptr<Link>& link = links_[origin.database_oid];
  if (link == nullptr) {
    link = std::make_unique<Link>(*this, origin);
  }
  inboxes_[origin.client].subscriber = origin.subscriber;
  inboxes_[origin.client].database_oid = origin.database_oid;
  link->Subscribe(origin, std::move(question));
  link->Follow();
}

void Subscriptions::Leave(uint32_t client) {
  if (const auto left = inboxes_.extract(client)) {
    const Inbox& inbox = left.mapped();
    counters_.notification_bytes -= inbox.bytes;
    due_.erase(client);
    if (!inbox.subscription.channels.empty()) {
      links_.at(inbox.database_oid)->Release(client, inbox.subscription);
    }
  }
}

void Subscriptions::Deliver(uint32_t client, const Notification& notification) {
  Inbox& inbox = inboxes_.at(client);
  const auto converted = std::ranges::find(notification.conversions, inbox.subscription.encoding,
                                           &Notification::Conversion::encoding);
  const std::string& text =
      converted == notification.conversions.end() ? notification.text : converted->text;
  if (text.empty()) {
    Lose(client,
         Status::Error("22P05", "a notification has a character that the client's encoding lacks"));
  }
  if (!inbox.loss.ok()) {
    return;
  }
  inbox.backlog.push_back({std::string(FieldReader(notification.text).String()),
                           Frame('A', Int32(notification.sender) + text)});
  inbox.bytes += inbox.backlog.back().bytes();
  counters_.notification_bytes += inbox.backlog.back().bytes();
  due_.insert(client);
  if (counters_.notification_bytes > kMaxNotificationBytes) {
    auto& [slowest, longest] = *std::ranges::max_element(
        inboxes_, {}, [](const auto& entry) { return entry.second.bytes; });
    longest.backlog.clear();
    counters_.notification_bytes -= std::exchange(longest.bytes, 0);
    Lose(
        slowest,
        Status::Error("54000", "too many notifications wait for this client")
            .WithHint("Read them sooner, and keep the transactions of a listening session short."));
  }
}

void Subscriptions::Lose(uint32_t client, const Status& why) {
  inboxes_.at(client).loss = why;
  due_.insert(client);
}

std::string Subscriptions::Take(uint32_t client, const std::vector<std::string>& channels) {
  std::string messages;
  const auto found = inboxes_.find(client);
  if (found == inboxes_.end()) {
    return messages;
  }
  for (Inbox& inbox = found->second; !inbox.backlog.empty() && messages.size() < kWindowBytes;
       inbox.backlog.pop_front()) {
    const Waiting& next = inbox.backlog.front();
    if (std::ranges::find(channels, next.channel) != channels.end()) {
      messages += next.message;
    }
    inbox.bytes -= next.bytes();
    counters_.notification_bytes -= next.bytes();
  }
  return messages;
}

void Subscriptions::FollowView() {
  for (const auto& [database, link] : links_) {
    link->Follow();
  }
}

void Subscriptions::EndTurn() {
  while (!due_.empty()) {
    const uint32_t client = due_.extract(due_.begin()).value();
    Subscriber& subscriber = *inboxes_.at(client).subscriber;
    const Status loss = inboxes_.at(client).loss;
    subscriber.OnNotified();
    if (!loss.ok()) {
      ++counters_.lost_listeners;
      Leave(client);
      subscriber.OnNotificationsLost(loss);
    }
  }
  std::erase_if(links_, [](const auto& entry) { return entry.second->unused(); });
  counters_.listening_clients = inboxes_.size();
}

bool Subscriptions::ListensElsewhere(uint64_t node) const {
  return std::ranges::any_of(
      links_, [node](const auto& entry) { return entry.second->ListensElsewhere(node); });
}

}  // namespace pgquorum::router
