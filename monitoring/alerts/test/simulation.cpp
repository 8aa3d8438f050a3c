#include "monitoring/alerts/test/simulation.h"

#include <algorithm>
#include <deque>
#include <memory>

#include "monitoring/alerts/engine.h"

namespace pgquorum::alerts {
namespace {

constexpr TimeNs kTick = 100 * kMs;
constexpr int64_t kQuietMs = 8'000;
constexpr int64_t kRepeatMs = 2'000;
constexpr uint16_t kRetryAfterS = 5;

struct Request {
  Job job;
  TimeNs arrives_at = 0;
  TimeNs answered_at = 0;
  bool fails = false;
  bool throttled = false;
};

struct SimNode {
  NodeId id;
  std::unique_ptr<Engine> engine;  // null: down
  std::string file;
  failover::RecordStore records;
  std::size_t applied = 0;
  std::deque<failover::PutRecord> proposals;
  std::deque<std::size_t> unanswered;  // log positions; 0: it was not committed
  std::vector<Request> requests;
  Beacon beacon;
  int side = 0;           // of a partition
  bool online = true;     // reaches the receiver
  bool able = true;       // to begin jobs
  TimeNs lags_until = 0;  // neither learns of commits nor gets its proposals through
};

// The world alternates between a disturbance and quiet, and knows what each must bring.
class World {
 public:
  World(uint64_t seed, Bug bug) : random_(seed), bug_(bug), nodes_(random_.Chance(1, 2) ? 3 : 5) {
    for (std::size_t i = 0; i < nodes_.size(); ++i) {
      nodes_[i].id = NodeId(i + 1);
      Start(nodes_[i]);
    }
    Commit({kChannelSpace, "webhook:a", Encode(Channel{"webhook:a", "http://a/"}), {}, {}});
    for (const auto& [name, text] :
         {std::pair("quorum", "cluster.has_quorum = false"), {"archive", "archive.failing"}}) {
      Commit({kRuleSpace,
              name,
              Encode(Rule{name, Condition::Parse(text).value(), {"webhook:a"}}),
              {},
              {}});
    }
    Rule repeated{"backup", Condition::Parse("backup.failing").value(), {"webhook:a"}};
    repeated.repeat_interval_ms = kRepeatMs;
    Commit({kRuleSpace, repeated.name, Encode(repeated), {}, {}});
  }

  std::string Run() {
    Pass(3'000);
    for (int round = 0; round < 4 && violation_.empty(); ++round) {
      raised_.clear();
      switch (random_.Below(6)) {
        case 0:
          ChangeSenders();
          break;
        case 1:
          LoseSender();
          break;
        case 2:
          LoseQuorum();
          break;
        case 3:
          CutOffOneNode();
          break;
        case 4:
          RemindAndThrottle();
          break;
        default:
          Chaos();
      }
      Heal();
    }
    return violation_;
  }

 private:
  // Senders and leaders come and go, some with an old view, and no node is lost.
  void ShuffleSenders(int times) {
    for (int i = 0; i < times; ++i) {
      SimNode& sender = Sender();
      sender.able = random_.Chance(1, 3);
      sender.lags_until = random_.Chance(1, 2) ? now_ + Millis(2'500) : sender.lags_until;
      leader_ = Any().id;
      Any().able = true;
      Pass(static_cast<int64_t>(random_.Below(900)));
    }
    HealNodes();
  }

  void ChangeSenders() {
    failing_ = true;
    ShuffleSenders(16);
    Pass(kQuietMs);
    ExpectRaised("archive", 1);
  }

  // A rule repeats its alert, and the receiver answers some requests with Retry-After.
  void RemindAndThrottle() {
    backup_failing_ = throttles_ = true;
    ShuffleSenders(60);
    throttles_ = false;
    const std::size_t before = received_.size();
    Pass(6 * kQuietMs);
    if (received_.size() < before + 2) {
      Violate("a firing alert is not repeated");
    }
    ExpectRaised("backup", 1);
    backup_failing_ = false;
  }

  // The sender dies between two attempts.
  void LoseSender() {
    failing_ = random_.Chance(1, 2);
    Pass(static_cast<int64_t>(random_.Below(400)));
    while (!Sender().requests.empty() || Sender().engine->busy()) {
      Pass(100);
    }
    Sender().engine.reset();
    failing_ = true;
    Pass(kQuietMs);
    ExpectRaised("archive", 1);
    ExpectRaised("quorum", 0);
  }

  void LoseQuorum() {
    while (HasMajority(0)) {
      Any().engine.reset();
    }
    failing_ = true;
    Pass(kQuietMs);
    if (SimNode& node = Any(); node.engine != nullptr) {
      Start(node);
      if (random_.Chance(1, 2)) {
        Pass(2 * kQuietMs);
      }
    }
    HealNodes();
    Pass(kQuietMs);
    ExpectRaised("quorum", 1);
    ExpectRaised("archive", 1);
  }

  // It reaches neither the others nor the receiver.
  void CutOffOneNode() {
    SimNode& node = Any();
    node.side = 1;
    node.online = false;
    Pass(kQuietMs);
    while (!node.requests.empty()) {
      Pass(100);
    }
    HealNodes();
    Pass(4 * kQuietMs);
    ExpectRaised("quorum", 0);
  }

  // A notification may be repeated now, but none may be lost.
  void Chaos() {
    may_repeat_ = true;
    for (int i = 0; i < 12; ++i) {
      SimNode& node = Any();
      switch (random_.Below(5)) {
        case 0:
          node.engine.reset();
          break;
        case 1:
          Start(node);
          break;
        case 2:
          node.side = static_cast<int>(random_.Below(3));
          break;
        case 3:
          node.lags_until = now_ + Millis(6'000);
          break;
        default:
          failing_ = !failing_;
      }
      Pass(static_cast<int64_t>(random_.Below(2'000)));
    }
    failing_ = true;
    HealNodes();
    Pass(5 * kQuietMs);
    if (std::none_of(open_.begin(), open_.end(),
                     [](auto& one) { return one.second == "archive"; })) {
      Violate("a condition holds and is not reported");
    }
  }

  void Heal() {
    failing_ = false;
    HealNodes();
    Pass(kQuietMs);
    for (int i = 0; i < 10 && !open_.empty(); ++i) {
      Pass(kQuietMs);
    }
    if (!open_.empty()) {
      Violate("the end of an alert is not reported");
    }
    Pass(may_repeat_ ? 4 * kQuietMs : 0);
    may_repeat_ = false;
  }

  void HealNodes() {
    for (SimNode& node : nodes_) {
      node.side = 0;
      node.online = node.able = true;
      if (node.engine == nullptr) {
        Start(node);
      }
    }
  }

  void ExpectRaised(const std::string& rule, int count) {
    if (raised_[rule] != count) {
      Violate(rule + (raised_[rule] > count ? " is reported too often" : " is not reported"));
    }
  }

  void Violate(const std::string& promise) {
    violation_ = violation_.empty() ? promise : violation_;
  }
  TimeNs Millis(uint64_t bound) { return static_cast<TimeNs>(random_.Below(bound)) * kMs; }
  SimNode& Any() { return nodes_[random_.Below(nodes_.size())]; }
  SimNode& Sender() { return nodes_[std::stoul(truth_.Find(kSenderSpace, kSenderKey)->value) - 1]; }

  bool HasMajority(int side) const {
    const auto up = std::count_if(nodes_.begin(), nodes_.end(), [side](const SimNode& node) {
      return node.engine != nullptr && node.side == side;
    });
    return 2 * static_cast<std::size_t>(up) > nodes_.size();
  }

  void Start(SimNode& node) {
    const std::string file = bug_ == Bug::kNoLocalFile ? "" : node.file;
    node.engine = std::make_unique<Engine>(random_.Next(), DecodeAlerts(file).value_or(Alerts()));
    node.proposals.clear();
    node.unanswered.clear();
    node.requests.clear();
    node.beacon = {};
  }

  // Returns the entry's position, or 0 if it is refused.
  std::size_t Commit(failover::PutRecord write) {
    const bool creates = write.space == kAlertSpace && write.expected_version == 0U;
    if ((bug_ == Bug::kNoTakeOver && write.space == kSenderSpace && write.expected_version != 0U) ||
        (bug_ == Bug::kNoHandOver && creates &&
         DecodeAlert(write.value).value_or(Alert()).without_quorum)) {
      return 0;
    }
    if (auto alert = DecodeAlert(write.space == kAlertSpace ? write.value : "")) {
      for (Delivery& delivery : alert->deliveries) {
        delivery.retry_after_s = bug_ == Bug::kPauseNotStored ? 0 : delivery.retry_after_s;
        delivery.reminder = bug_ == Bug::kSameReminder ? 0 : delivery.reminder;
      }
      write.value = Encode(*alert);
    }
    if (bug_ == Bug::kNoCompareAndSet) {
      write.expected_version.reset();
    }
    if (!truth_.Put(write, log_.size() + 1).ok()) {
      return 0;
    }
    write.expected_version.reset();
    log_.push_back(std::move(write));
    return log_.size();
  }

  void Pass(int64_t duration_ms) {
    for (const TimeNs end = now_ + duration_ms * kMs; now_ < end; now_ += kTick) {
      const SimNode& leader = nodes_[leader_.value() - 1];
      if (leader.engine == nullptr || !HasMajority(leader.side)) {
        leader_ = Any().id;
      }
      for (SimNode& node : nodes_) {
        if (node.engine != nullptr) {
          Deliver(node);
          Step(node);
        }
      }
    }
  }

  void Replicate(SimNode& node, bool has_leader) {
    if (has_leader && now_ < node.lags_until) {
      return;
    }
    for (; !node.proposals.empty(); node.proposals.pop_front()) {
      node.unanswered.push_back(has_leader ? Commit(node.proposals.front()) : 0);
    }
    for (; has_leader && node.applied < log_.size(); ++node.applied) {
      failover::PutRecord write = log_[node.applied];
      std::optional<Alert> alert = DecodeAlert(write.space == kAlertSpace ? write.value : "");
      if (bug_ == Bug::kNoClaimLease && alert && node.unanswered.empty()) {
        for (Delivery& delivery : alert->deliveries) {
          Stage& stage = delivery[delivery.Current()].stage;
          stage = stage == Stage::kSending ? Stage::kQueued : stage;
        }
        write.value = Encode(*alert);
      }
      PGQUORUM_CHECK(node.records.Put(write, node.applied + 1).ok());
    }
    for (; !node.unanswered.empty(); node.unanswered.pop_front()) {
      node.engine->Written();
    }
  }

  Beacons PeersOf(const SimNode& node) {
    Beacons peers;
    for (const SimNode& peer : nodes_) {
      if (&peer != &node && peer.engine != nullptr && peer.side == node.side) {
        Beacon& beacon = peers[peer.id] = peer.beacon;
        beacon.ready = beacon.ready && bug_ != Bug::kEveryNodeSends;
        beacon.spell += bug_ == Bug::kNoWithdrawal ? static_cast<uint32_t>(now_) : 0;
        if (bug_ == Bug::kHeldNotGossiped || bug_ == Bug::kEveryNodeSends) {
          beacon.held.clear();
        }
      }
    }
    return peers;
  }

  void Step(SimNode& node) {
    const SimNode& leader = nodes_[leader_.value() - 1];
    const bool majority = HasMajority(node.side);
    const bool has_leader = majority && leader.engine != nullptr && leader.side == node.side;
    Replicate(node, has_leader);
    const auto observe = [this](bool has_quorum) {
      Observation seen;
      seen.cluster.Set("cluster.has_quorum", has_quorum);
      seen.cluster.Set("archive.failing", failing_);
      seen.cluster.Set("backup.failing", backup_failing_);
      return seen;
    };
    Engine::Outputs out =
        node.engine->Step({node.records, node.id, "node", now_, now_ / 1000, leader_ == node.id,
                           has_leader, majority, node.able, PeersOf(node), observe});
    node.beacon = node.engine->beacon();
    node.file = out.local_changed ? Encode(node.engine->local()) : node.file;
    node.proposals.insert(node.proposals.end(), out.writes.begin(), out.writes.end());
    for (Job& job : out.jobs) {
      const TimeNs arrival = now_ + Millis(500);
      if (now_ < paused_until_) {
        Violate("a request does not wait for Retry-After");
      }
      const bool throttled = throttles_ && random_.Chance(1, 2);
      node.requests.push_back(
          {std::move(job), arrival, arrival + Millis(2'500), !node.online || throttled, throttled});
    }
  }

  void Deliver(SimNode& node) {
    std::erase_if(node.requests, [&](Request& request) {
      if (!request.fails && request.arrives_at <= now_) {
        request.arrives_at = failover::kNever;
        Receive(request.job);
      }
      if (request.answered_at > now_) {
        return false;
      }
      if (request.throttled) {
        paused_until_ = now_ + TimeNs{kRetryAfterS} * 1'000 * kMs;
        node.engine->Finished(request.job.claim, {JobResult::Kind::kFailed, "", kRetryAfterS},
                              now_);
        return true;
      }
      const auto kind = request.fails ? JobResult::Kind::kUnreachable : JobResult::Kind::kSent;
      node.engine->Finished(request.job.claim, {kind}, now_);
      return true;
    });
  }

  void Receive(const Job& job) {
    if (!received_.emplace(job.alert.id, job.phase, job.reminder).second) {
      if (!may_repeat_) {
        Violate("a notification is repeated");
      }
    } else if (job.reminder > 0) {
      if (!open_.contains(job.alert.id) || now_ - received_at_ < kRepeatMs * kMs) {
        Violate("a reminder is not due");
      }
    } else if (job.phase == Phase::kFiring) {
      ++raised_[job.alert.rule];
      open_[job.alert.id] = job.alert.rule;
    } else if (open_.erase(job.alert.id) == 0) {
      Violate("an end is reported before its beginning");
    }
    received_at_ = job.alert.rule == "backup" ? now_ : received_at_;
  }

  Random random_;
  Bug bug_;
  std::vector<SimNode> nodes_;
  std::vector<failover::PutRecord> log_;
  failover::RecordStore truth_;
  NodeId leader_{1};
  TimeNs now_ = kTick;
  bool failing_ = false;  // the condition of the rule "archive"
  bool may_repeat_ = false;
  bool backup_failing_ = false;
  bool throttles_ = false;
  TimeNs paused_until_ = 0;  // by the receiver's last Retry-After
  TimeNs received_at_ = 0;   // the last notification of the rule "backup"
  std::set<std::tuple<uint64_t, Phase, uint32_t>> received_;
  std::map<uint64_t, std::string> open_;  // by the receiver's knowledge
  std::map<std::string, int> raised_;     // in this round, by rule
  std::string violation_;
};

}  // namespace

std::string Simulate(uint64_t seed, Bug bug) {
  return World(seed, bug).Run();
}

}  // namespace pgquorum::alerts
