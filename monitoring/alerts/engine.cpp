#include "monitoring/alerts/engine.h"

#include <algorithm>

#include "base/pure.h"

namespace pgquorum::alerts {
namespace {

constexpr std::size_t kMaxLocalNotices = 64;

bool IsOver(const Alert& alert) {
  return !alert.active() && alert.OpenNotifications() == 0;
}

bool AnyBeginning(const Alert& alert, bool (*matches)(const Progress&)) {
  return std::any_of(alert.deliveries.begin(), alert.deliveries.end(),
                     [matches](const Delivery& one) { return matches(one[Phase::kFiring]); });
}

std::vector<uint64_t> BeyondHistory(const Alerts& alerts) {
  std::vector<std::pair<int64_t, uint64_t>> over;
  for (const auto& [id, alert] : alerts) {
    if (IsOver(alert)) {
      over.emplace_back(alert.ChangedUs(), id);
    }
  }
  std::vector<uint64_t> beyond;
  if (over.size() > Engine::kMaxHistory) {
    std::sort(over.begin(), over.end());
    for (std::size_t i = 0; i < over.size() - Engine::kMaxHistory; ++i) {
      beyond.push_back(over[i].second);
    }
  }
  return beyond;
}

}  // namespace

Engine::Engine(uint64_t seed, Alerts local)
    : random_(seed),
      local_(std::move(local)),
      watch_(random_.Fork()),
      lifecycle_(random_.Fork()),
      dispatcher_(random_.Fork()) {}

const Alert* Engine::Find(uint64_t id) const {
  for (const Alerts* alerts : {&catalog_.alerts, &local_}) {
    if (const auto found = alerts->find(id); found != alerts->end()) {
      return &found->second;
    }
  }
  return nullptr;
}

void Engine::Finished(uint32_t claim, JobResult result, TimeNs now) {
  dispatcher_.Finished(claim, std::move(result), now);
}

Result<uint64_t> Engine::Post(Alert notice) {
  const auto waiting = std::count_if(local_.begin(), local_.end(), [](const auto& entry) {
    return !entry.second.active() && !IsOver(entry.second);
  });
  if (static_cast<std::size_t>(waiting) >= kMaxLocalNotices) {
    return Status::Error("53400", "too many notifications are waiting on this node")
        .WithHint("See system.alert_notifications.");
  }
  const uint64_t id = random_.Next();
  notice.id = id;
  notice.without_quorum = watch_.lost();
  notice.Announce(Phase::kFiring);
  local_.emplace(id, std::move(notice));
  local_changed_ = true;
  return id;
}

Engine::Outputs Engine::Step(const Inputs& in) {
  Outputs out;
  catalog_.Refresh(in.records);
  watch_.Step(in.now, in.has_leader, in.hears_majority, in.peers);
  const auto handed_over = [this](const auto& one) { return catalog_.alerts.contains(one.first); };
  local_changed_ = std::erase_if(local_, handed_over) > 0 || local_changed_;
  // Before anything is decided on the new records, and again for claims that need no Raft entry.
  const auto start_jobs = [&] {
    for (Job& job : dispatcher_.Start(
             {catalog_, in.able, in.now, in.unix_us}, [this](uint64_t id) { return Find(id); },
             writing_ > 0)) {
      out.jobs.push_back(std::move(job));
    }
  };
  start_jobs();
  Beacons nodes = in.peers;
  nodes[in.self] = MakeBeacon(in);
  if (in.has_leader) {
    sender_ = catalog_.sender;
    StepWithLeader(in, nodes, out);
  } else {
    sender_ = watch_.lost() ? SenderWithoutQuorum(nodes) : NodeId();
    StepWithoutLeader(in);
    start_jobs();
  }
  beacon_ = MakeBeacon(in);
  out.local_changed = std::exchange(local_changed_, false);
  return out;
}

void Engine::StepWithLeader(const Inputs& in, const Beacons& nodes, Outputs& out) {
  const NodeId preferred = PreferredSender(sender_, in.self, nodes);
  const TimeNs unfit_for = sender_unfit_.Elapsed(preferred != sender_, in.now);
  if (writing_ > 0) {
    return;
  }
  if (in.is_leader && catalog_.in_use() && (!sender_ || unfit_for >= kUnfitTime)) {
    out.writes.push_back(
        Replace(in.records, kSenderSpace, kSenderKey, std::to_string(preferred.value())));
  }
  HandOver(in, out);
  const bool sends = sender_ == in.self;
  for (const auto& [id, alert] : Advance(in, catalog_.alerts, sends, sends && watch_.settled())) {
    out.writes.push_back(Replace(in.records, kAlertSpace, IdText(id), alert ? Encode(*alert) : ""));
  }
  for (const Silence& silence : catalog_.silences) {
    if (sends && silence.until_us <= in.unix_us) {
      out.writes.push_back(Replace(in.records, kSilenceSpace, silence.Key(), ""));
    }
  }
  out.writes.resize(std::min(out.writes.size(), kMaxWrites));
  writing_ = out.writes.size();
}

void Engine::StepWithoutLeader(const Inputs& in) {
  for (auto& [id, alert] : Advance(in, local_, true, watch_.lost() && watch_.settled())) {
    local_changed_ = true;
    if (alert) {
      local_[id] = std::move(*alert);
    } else {
      local_.erase(id);
    }
  }
}

// If a peer has kept its quorum, this node was merely cut off and the cluster had its own sender.
// What has not left this node by then would be a false alarm.
void Engine::HandOver(const Inputs& in, Outputs& out) {
  const bool was_cut_off = std::any_of(in.peers.begin(), in.peers.end(), [this](const auto& peer) {
    const auto before = spells_.find(peer.first);
    return before != spells_.end() && before->second == peer.second.spell;
  });
  for (auto entry = local_.begin(); entry != local_.end();) {
    const Alert& alert = entry->second;
    const bool notice = alert.state == State::kNotice || alert.state == State::kTest;
    const bool known = AnyBeginning(alert, [](const Progress& progress) {
      return progress.reached || progress.stage == Stage::kSending;
    });
    if (alert.state == State::kPending || (watch_.settled() && was_cut_off && !notice && !known)) {
      entry = local_.erase(entry);
      local_changed_ = true;
      continue;
    }
    if (notice || watch_.settled()) {
      out.writes.push_back(Replace(in.records, kAlertSpace, IdText(alert.id), Encode(alert)));
    }
    ++entry;
  }
  if (local_.empty()) {
    spells_.clear();
    for (const auto& [node, beacon] : in.peers) {
      spells_[node] = beacon.spell;
    }
  }
}

Engine::Changes Engine::Advance(const Inputs& in, const Alerts& committed, bool dispatch,
                                bool evaluate) {
  Alerts next;
  for (const auto& [id, alert] : committed) {
    if (!IsOver(alert)) {
      next.emplace(id, alert);
    }
  }
  dispatcher_.RecordResults(next);
  if (evaluate) {
    lifecycle_.Step({catalog_, in.observe(in.has_leader), FiringElsewhere(in), sender_ == in.self,
                     !in.has_leader, in.self_name, in.now, in.unix_us},
                    next);
  } else {
    lifecycle_.Follow(watch_.lost() ? local_ : catalog_.alerts, in.now);
  }
  if (dispatch) {
    dispatcher_.Dispatch({catalog_, in.able, in.now, in.unix_us}, next);
  }
  Changes changes;
  for (const auto& [id, alert] : committed) {
    if (const auto after = next.extract(id); after.empty() && !IsOver(alert)) {
      changes.emplace_back(id, std::nullopt);
    } else if (!after.empty() && after.mapped() != alert) {
      changes.emplace_back(id, std::move(after.mapped()));
    }
  }
  changes.insert(changes.end(), next.begin(), next.end());
  // First, so that no flood of changes lets the history grow.
  for (const uint64_t id : dispatch ? BeyondHistory(committed) : std::vector<uint64_t>()) {
    changes.emplace(changes.begin(), id, std::nullopt);
  }
  return changes;
}

std::set<AlertKey> Engine::FiringElsewhere(const Inputs& in) const {
  std::set<AlertKey> keys;
  for (const auto& [node, beacon] : in.peers) {
    for (const Beacon::Held& held : beacon.held) {
      if (held.firing) {
        keys.insert(held.key);
      }
    }
  }
  for (const auto& [id, alert] : in.has_leader ? local_ : catalog_.alerts) {
    // Without a quorum nobody sends what the records have queued.
    const bool stuck = !in.has_leader && alert.OpenNotifications() > 0 &&
                       std::ranges::none_of(alert.deliveries, [](const Delivery& one) {
                         return one[Phase::kFiring].stage == Stage::kSent || one.OnlyReminds();
                       });
    if (alert.state == State::kFiring && !stuck) {
      keys.insert(alert.Key());
    }
  }
  return keys;
}

Beacon Engine::MakeBeacon(const Inputs& in) const {
  Beacon beacon{in.has_leader, watch_.ready(), in.able, watch_.spell()};
  uint32_t bit = 1;
  for (const auto& [name, channel] : catalog_.channels) {
    const Breaker* breaker = dispatcher_.FindBreaker(name);
    beacon.open_breakers |= breaker != nullptr && breaker->tripped() ? bit : 0;
    bit <<= 1;
  }
  for (const State state : {State::kFiring, State::kPending}) {
    for (const auto& [id, alert] : local_) {
      if (alert.state == state) {
        beacon.held.push_back({alert.Key(), state == State::kFiring, alert.ChangedUs()});
      }
    }
  }
  return beacon;
}

}  // namespace pgquorum::alerts
