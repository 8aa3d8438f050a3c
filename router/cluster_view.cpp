#include "router/cluster_view.h"

#include <algorithm>
#include <utility>

#include "base/pure.h"

namespace pgquorum::router {
namespace {

constexpr int64_t kUnresponsiveMs = 10 * kHeartbeatMs;
constexpr int64_t kGiveUpMs = 10'000;
// Each attempt that a server refuses costs it a process and a line in its log.
constexpr int64_t kReconnectMs = 100;
constexpr int64_t kReconnectAfterRefusalMs = 5000;

}  // namespace

void ControlLink::Tick() {
  const int64_t now = platform_.NowMs();
  if (!connected() && now >= retry_ms_) {
    heard_ms_ = now;
    Open(platform_, node_, {.router_node = router_node_}, kControlDatabase);
  } else if (connected() && now - heard_ms_ > kGiveUpMs) {
    Fail(Status::Error("08006", "the server does not answer"));
  }
}

void ControlLink::Close() {
  Fail(Status::Error("08006", "the node has left the cluster"));
}

void ControlLink::Ask(const std::string& request, Reply reply) {
  Send(Frame(kControlMessage, request));
  replies_.push_back(std::move(reply));
}

void ControlLink::TellDemand(const Demand& demand) {
  if (serves_sessions() && std::exchange(demand_, demand) != demand) {
    Tell(Topic::kDemand, demand);
  }
}

bool ControlLink::responsive() const {
  return status_ && platform_.NowMs() - heard_ms_ <= kUnresponsiveMs;
}

void ControlLink::OnMessage(const Message& message) {
  if (message.type == 'E') {
    return Fail(ErrorOf(message.body()));
  }
  if (message.type == 'R' && FieldReader(message.body()).Int32() != 0) {
    return Fail(Status::Error("28000", "pg_hba.conf has no entry for the router"));
  }
  if (message.type != kControlMessage || message.body().empty()) {
    return;
  }
  heard_ms_ = platform_.NowMs();
  const std::string_view payload = message.body().substr(1);
  switch (static_cast<Topic>(message.body()[0])) {
    case Topic::kTopology:
      topology_ = Decode<Topology>(payload);
      return changed_();
    case Topic::kNodeStatus:
      status_ = Decode<NodeStatus>(payload);
      last_error_ = Status::Ok();
      return changed_();
    case Topic::kLocalConfig:
      config_ = Decode<LocalConfig>(payload);
      return;
    case Topic::kSignal:
      if (const auto signal = Decode<Question<ClientSignal>>(payload)) {
        signals_.push_back(*signal);
      }
      return changed_();
    case Topic::kFollowed:
    case Topic::kHorizon:
    case Topic::kSync:
    case Topic::kRole:
    case Topic::kRule:
      if (!replies_.empty()) {
        const Reply reply = std::move(replies_.front());
        replies_.pop_front();
        reply(payload);
      }
      return;
    default:
      return;
  }
}

void ControlLink::OnLost(const Status& why) {
  const bool passing = why.sqlstate().starts_with("08") || why.sqlstate().starts_with("57");
  retry_ms_ = platform_.NowMs() + (passing ? kReconnectMs : kReconnectAfterRefusalMs);
  last_error_ = why;
  status_.reset();
  topology_.reset();
  demand_ = {};
  knows_clients_ = false;
  for (const Reply& reply : std::exchange(replies_, {})) {
    reply(std::nullopt);
  }
  changed_();
}

ClusterView::ClusterView(Platform& platform, const DataNode& self)
    : platform_(platform), self_(self.id) {
  links_[self_] =
      std::make_unique<ControlLink>(platform_, self_, self, [this] { changed_ = true; });
}

void ClusterView::Tick() {
  for (const auto& [id, link] : links_) {
    link->Tick();
  }
  changed_ = true;  // a link may have become unresponsive
}

ControlLink* ClusterView::Find(uint64_t node) const {
  const auto found = links_.find(node);
  return found == links_.end() ? nullptr : found->second.get();
}

bool ClusterView::Refresh() {
  if (!std::exchange(changed_, false)) {
    return false;
  }
  // Never back. Among equals the own node's counts, for the health that it sees.
  const auto version = [](const Topology& t) { return std::pair(t.epoch, t.applied_index); };
  const Topology* newest = &topology_;
  for (const auto& [id, link] : links_) {
    const std::optional<Topology>& told = link->topology();
    if (told && link->responsive() &&
        (version(*told) > version(*newest) ||
         (version(*told) == version(*newest) && (id == self_ || newest == &topology_)))) {
      newest = &*told;
    }
  }
  if (newest != &topology_) {
    topology_ = *newest;
    FollowMembers();
  }
  primary_ = nullptr;
  Epoch highest = topology_.epoch;
  for (const auto& [id, link] : links_) {
    if (const std::optional<NodeStatus>& status = link->status();
        status && status->writable && status->epoch >= highest) {
      highest = status->epoch;
      primary_ = link.get();
    }
  }
  FollowPrimary();
  return true;
}

void ClusterView::FollowPrimary() {
  if (primary_ == nullptr || !primary_->responsive()) {
    return;
  }
  lagging_.clear();
  for (const DataNode& node : topology_.nodes) {
    if (node.lags) {
      lagging_.push_back(node.id);
    }
  }
  last_position_ = primary_->status()->position;
  if (platform_.NowMs() >= sample_ms_) {
    sample_ms_ = platform_.NowMs() + 2 * kHeartbeatMs;
    older_position_ = std::exchange(sampled_position_, last_position_);
  }
}

bool ClusterView::Lags(const ControlLink& standby) const {
  if (primary_ != nullptr) {
    return standby.node().lags || standby.status()->replay_waits.value_or(false);
  }
  return std::ranges::count(lagging_, standby.node().id) != 0 &&
         standby.status()->position < last_position_;
}

bool ClusterView::KeepsUp(const ControlLink& standby) const {
  return standby.serves_sessions() && standby.status()->position >= older_position_;
}

void ClusterView::SendAnswer(uint64_t node, const Answer& answer) const {
  if (ControlLink* link = Find(node)) {
    link->Tell(Topic::kAnswer, answer);
  }
}

void ClusterView::FollowMembers() {
  for (const DataNode& node : topology_.nodes) {
    std::unique_ptr<ControlLink>& link = links_[node.id];
    if (link == nullptr) {
      link = std::make_unique<ControlLink>(platform_, self_, node, [this] { changed_ = true; });
    }
    link->SetNode(node);
  }
  std::erase_if(links_, [this](const auto& entry) {
    const bool member =
        std::any_of(topology_.nodes.begin(), topology_.nodes.end(),
                    [&entry](const DataNode& node) { return node.id == entry.first; });
    if (member || entry.first == self_) {
      return false;
    }
    entry.second->Close();
    return true;
  });
}

}  // namespace pgquorum::router
