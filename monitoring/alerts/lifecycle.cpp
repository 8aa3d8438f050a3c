#include "monitoring/alerts/lifecycle.h"

#include <algorithm>

#include "monitoring/alerts/text.h"

#include "base/pure.h"

namespace pgquorum::alerts {
namespace {

// `instance` is null if the rule or the subject is gone.
struct Match {
  const Rule* rule = nullptr;
  const Instance* instance = nullptr;
  Truth truth = Truth::kFalse;
};

Match MatchOf(const Lifecycle::Inputs& in, const Alert& alert) {
  const auto found = in.catalog.rules.find(alert.rule);
  if (found == in.catalog.rules.end()) {
    return {};
  }
  const Rule& rule = found->second;
  for (const Instance& instance : in.observation.InScope(rule.condition.scope())) {
    if (instance.name() == alert.subject) {
      return {&rule, &instance, rule.condition.Evaluate(in.observation.cluster, instance)};
    }
  }
  return {};
}

void Describe(const Lifecycle::Inputs& in, const Rule& rule, const Instance& instance,
              Alert& alert) {
  alert.severity = rule.severity;
  alert.value =
      Printable(rule.condition.Describe(in.observation.cluster, instance), kMaxValueBytes);
  alert.observer = in.observer;
  alert.without_quorum = in.without_quorum;
}

void Remind(Delivery& delivery) {
  ++delivery.reminder;
  delivery[Phase::kFiring].stage = Stage::kQueued;
  delivery[Phase::kFiring].attempts = 0;
}

}  // namespace

void Lifecycle::Step(const Inputs& in, Alerts& alerts) {
  std::set<AlertKey> taken = in.firing_elsewhere;
  for (auto& [id, alert] : alerts) {
    if (alert.state == State::kFiring) {
      taken.insert(alert.Key());
      StepFiring(in, alert);
    }
  }
  for (auto entry = alerts.begin(); entry != alerts.end();) {
    Alert& alert = entry->second;
    const bool stays = alert.state != State::kPending ||
                       (in.may_raise && taken.insert(alert.Key()).second && StepPending(in, alert));
    entry = stays ? std::next(entry) : alerts.erase(entry);
  }
  overflow_ = 0;
  if (in.may_raise) {
    Raise(in, taken, alerts);
  }
  notified_.EndRound();
  pending_.EndRound();
  recovering_.EndRound();
}

void Lifecycle::Follow(const Alerts& alerts, TimeNs now) {
  for (const auto& [id, alert] : alerts) {
    if (alert.state == State::kPending) {
      pending_.Since(id, now);
    }
    for (std::size_t i = 0; alert.state == State::kFiring && i < alert.deliveries.size(); ++i) {
      SinceNotified(alert, i, now);
    }
  }
  overflow_ = 0;
  notified_.EndRound();
  pending_.EndRound();
  recovering_.EndRound();
}

bool Lifecycle::StepPending(const Inputs& in, Alert& alert) {
  const Match match = MatchOf(in, alert);
  if (match.truth != Truth::kTrue) {
    return false;
  }
  if ((in.now - pending_.Since(alert.id, in.now)) / kMs >= match.rule->pending_for_ms) {
    Describe(in, *match.rule, *match.instance, alert);
    alert.state = State::kFiring;
    alert.fired_us = std::max(in.unix_us, alert.began_us);
    for (const std::string& target : match.rule->targets) {
      alert.deliveries.push_back({target});
    }
    alert.Announce(Phase::kFiring);
  }
  return true;
}

void Lifecycle::StepFiring(const Inputs& in, Alert& alert) {
  const Match match = MatchOf(in, alert);
  for (std::size_t i = 0; i < alert.deliveries.size(); ++i) {
    const TimeNs quiet = SinceNotified(alert, i, in.now);
    if (match.truth != Truth::kFalse && match.rule->repeat_interval_ms > 0 &&
        quiet / kMs >= match.rule->repeat_interval_ms) {
      Remind(alert.deliveries[i]);
    }
  }
  if (match.truth != Truth::kFalse) {
    return;
  }
  if (match.instance == nullptr ||
      (in.now - recovering_.Since(alert.id, in.now)) / kMs >= match.rule->resolve_after_ms) {
    alert.state = State::kResolved;
    alert.resolved_us = std::max(in.unix_us, alert.fired_us + 1);
    alert.Announce(Phase::kResolved);
  }
}

TimeNs Lifecycle::SinceNotified(const Alert& alert, std::size_t delivery, TimeNs now) {
  const Delivery& one = alert.deliveries[delivery];
  const Stage stage = one[Phase::kFiring].stage;
  const bool ended = stage == Stage::kSent || stage == Stage::kFailed || stage == Stage::kDropped;
  return ended ? now - notified_.Since({alert.id, delivery, one.reminder}, now) : -1;
}

void Lifecycle::Raise(const Inputs& in, const std::set<AlertKey>& taken, Alerts& alerts) {
  auto active = static_cast<std::size_t>(std::count_if(
      alerts.begin(), alerts.end(), [](const auto& entry) { return entry.second.active(); }));
  for (const auto& [name, rule] : in.catalog.rules) {
    for (const Instance& instance : in.observation.InScope(rule.condition.scope())) {
      if (rule.condition.Evaluate(in.observation.cluster, instance) != Truth::kTrue ||
          taken.contains({name, instance.name()})) {
        continue;
      }
      // Half of the room is kept for critical alerts, so that a flood of warnings hides none.
      if (active >= (rule.severity == Severity::kCritical ? kMaxActive : kMaxActive / 2)) {
        ++overflow_;
        continue;
      }
      ++active;
      const uint64_t id = random_.Next();
      Alert& alert = alerts[id];
      alert.id = id;
      alert.rule = name;
      alert.subject = instance.name();
      alert.began_us = in.unix_us;
      Describe(in, rule, instance, alert);
    }
  }
}

}  // namespace pgquorum::alerts
