// The views of alerts. They show this node's state, so they answer without a quorum too.
#include "bgworkers/consensus/tasks/alert_task.h"

#include <algorithm>
#include <set>

#include "bgworkers/consensus/tasks/alert_facts.h"
#include "bgworkers/consensus/wall_clock.h"

namespace pgquorum::consensus {
namespace {

// Those of the records and this node's own, oldest first.
std::vector<const alerts::Alert*> KnownAlerts(const NodeState& state) {
  auto& task = TaskOf<AlertTask>();
  const alerts::Alerts& recorded = task.CatalogOf(state).alerts;
  std::vector<const alerts::Alert*> known;
  for (const auto& [id, alert] : recorded) {
    known.push_back(&alert);
  }
  if (const alerts::Engine* engine = task.engine()) {
    for (const auto& [id, alert] : engine->local()) {
      if (!recorded.contains(id)) {
        known.push_back(&alert);
      }
    }
  }
  std::sort(known.begin(), known.end(),
            [](const auto* a, const auto* b) { return a->began_us < b->began_us; });
  return known;
}

// Null if no sender is known, or it does not answer.
std::optional<alerts::Beacon> SendersBeacon(const NodeState& state) {
  const alerts::Engine* engine = TaskOf<AlertTask>().engine();
  if (engine == nullptr) {
    return std::nullopt;
  }
  return engine->sender() == state.self
             ? engine->beacon()
             : alerts::DecodeBeacon(state.Gossip(engine->sender(), alerts::kGossipTopic));
}

void ActiveAlertRows(const FunctionCall& /*call*/, const NodeState& state,
                     shared::RowWriter& rows) {
  const alerts::Catalog& catalog = TaskOf<AlertTask>().CatalogOf(state);
  // Several nodes without a quorum may each have raised the same alert.
  std::map<alerts::AlertKey, alerts::Alert> active;
  const auto add = [&active](const alerts::Alert& alert) {
    const auto [entry, added] = active.emplace(alert.Key(), alert);
    if (!added && entry->second.state < alert.state) {
      entry->second = alert;
    }
  };
  for (const alerts::Alert* alert : KnownAlerts(state)) {
    if (alert->active()) {
      add(*alert);
    }
  }
  for (const auto& [node, beacon] : PeerBeacons(state)) {
    for (const alerts::Beacon::Held& held : beacon.held) {
      const auto rule = catalog.rules.find(held.key.first);
      alerts::Alert alert;
      std::tie(alert.rule, alert.subject) = held.key;
      alert.state = held.firing ? alerts::State::kFiring : alerts::State::kPending;
      alert.severity = rule == catalog.rules.end() ? alert.severity : rule->second.severity;
      alert.began_us = alert.fired_us = held.since_us;
      alert.observer = state.cluster.NameOf(node);
      alert.without_quorum = true;
      add(alert);
    }
  }
  for (const auto& [key, alert] : active) {
    rows.Text(alert.rule);
    rows.Text(alert.subject);
    rows.Text(alerts::ToString(alert.state));
    rows.Text(alerts::ToString(alert.severity));
    rows.Time(alert.ChangedUs());
    rows.TextOrNull(alert.value);
    rows.Bool(catalog.IsSilenced(key, UnixMicroseconds()));
    rows.Text(alert.observer);
    rows.Bool(alert.without_quorum);
    rows.TextOrNull(alert.id == 0 ? "" : alerts::IdText(alert.id));
    rows.EndRow();
  }
}

void AlertHistoryRows(const FunctionCall& /*call*/, const NodeState& state,
                      shared::RowWriter& rows) {
  for (const alerts::Alert* alert : KnownAlerts(state)) {
    const auto row = [&](alerts::State reached, int64_t time_us) {
      rows.Time(time_us);
      rows.Text(alert->rule);
      rows.Text(alert->subject);
      rows.Text(alerts::ToString(reached));
      rows.Text(alerts::ToString(alert->severity));
      rows.TextOrNull(reached == alerts::State::kResolved ? "" : alert->value);
      rows.Text(alert->observer);
      rows.Bool(alert->without_quorum);
      rows.Text(alerts::IdText(alert->id));
      rows.EndRow();
    };
    if (alert->state <= alerts::State::kResolved) {
      row(alerts::State::kPending, alert->began_us);
    }
    if (alert->state == alerts::State::kResolved) {
      row(alerts::State::kFiring, alert->fired_us);
    }
    if (alert->state != alerts::State::kPending) {
      row(alert->state, alert->ChangedUs());
    }
  }
}

void NotificationRows(const FunctionCall& /*call*/, const NodeState& state,
                      shared::RowWriter& rows) {
  for (const alerts::Alert* alert : KnownAlerts(state)) {
    const bool resolved = alert->state == alerts::State::kResolved;
    for (const alerts::Delivery& delivery : alert->deliveries) {
      for (const alerts::Phase phase : {alerts::Phase::kFiring, alerts::Phase::kResolved}) {
        const alerts::Progress& progress = delivery[phase];
        const bool beginning = phase == alerts::Phase::kFiring;
        if (progress.stage == alerts::Stage::kNone) {
          continue;
        }
        rows.Time(beginning ? alert->fired_us : alert->resolved_us);
        rows.Text(alert->rule);
        rows.Text(alert->subject);
        rows.Text(alerts::ToString(resolved && beginning ? alerts::State::kFiring : alert->state));
        rows.Text(delivery.target);
        rows.Text(alerts::ToString(progress.stage));
        rows.Number(progress.attempts);
        const std::string prefix = delivery.target + ": ";
        const bool troubled = progress.attempts > (progress.stage == alerts::Stage::kSent ? 1 : 0);
        rows.TextOrNull(
            troubled && alert->error.starts_with(prefix) ? alert->error.substr(prefix.size()) : "");
        rows.Text(alerts::IdText(alert->id));
        rows.Number(beginning ? delivery.reminder : 0);
        rows.EndRow();
      }
    }
  }
}

std::string TargetArray(const std::vector<std::string>& targets) {
  std::string array;
  for (const std::string& target : targets) {
    array.append(array.empty() ? "" : ",").append(target);
  }
  return "{" + array + "}";
}

void AlertRuleRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  const alerts::Catalog& catalog = TaskOf<AlertTask>().CatalogOf(state);
  for (const auto& [name, rule] : catalog.rules) {
    std::vector<std::string> unreachable = rule.targets;
    std::erase_if(unreachable, [&](const auto& one) { return catalog.ChannelOf(one) != nullptr; });
    rows.Text(name);
    rows.Text(rule.condition.text());
    rows.Text(TargetArray(rule.targets));
    rows.Text(alerts::ToString(rule.severity));
    rows.Text(std::to_string(rule.pending_for_ms) + " ms");
    rows.Text(std::to_string(rule.resolve_after_ms) + " ms");
    rows.TextOrNull(rule.message);
    rows.Text(alerts::ToString(rule.condition.scope()));
    rows.Text(TargetArray(unreachable));
    rows.TextOrNull(rule.repeat_interval_ms == 0 ? ""
                                                 : std::to_string(rule.repeat_interval_ms) + " ms");
    rows.EndRow();
  }
}

void SilenceRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  for (const alerts::Silence& silence : TaskOf<AlertTask>().CatalogOf(state).silences) {
    if (silence.until_us > UnixMicroseconds()) {
      rows.TextOrNull(silence.rule);
      rows.TextOrNull(silence.subject);
      rows.Time(silence.until_us);
      rows.TextOrNull(silence.reason);
      rows.Text(silence.user);
      rows.EndRow();
    }
  }
}

void ChannelRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  auto& task = TaskOf<AlertTask>();
  const alerts::Catalog& catalog = task.CatalogOf(state);
  std::map<const alerts::Channel*, std::size_t> queued;
  std::map<const alerts::Channel*, std::string> errors;
  for (const alerts::Alert* alert : KnownAlerts(state)) {
    for (const alerts::Delivery& delivery : alert->deliveries) {
      const alerts::Channel* channel = catalog.ChannelOf(delivery.target);
      queued[channel] +=
          static_cast<std::size_t>(std::count_if(delivery.phases.begin(), delivery.phases.end(),
                                                 [](const auto& one) { return one.open(); }));
      if (delivery[delivery.Current()].stage == alerts::Stage::kSent) {
        errors[channel].clear();
      } else if (alert->error.starts_with(delivery.target + ": ")) {
        errors[channel] = alert->error;
      }
    }
  }
  uint32_t open = SendersBeacon(state).value_or(alerts::Beacon()).open_breakers;
  for (const auto& [name, channel] : catalog.channels) {
    const alerts::Breaker* breaker =
        task.engine() == nullptr ? nullptr : task.engine()->dispatcher().FindBreaker(name);
    const auto counters = breaker == nullptr ? alerts::Breaker::Counters() : breaker->counters();
    rows.Text(name);
    rows.Text(channel.Endpoint());
    rows.Text((std::exchange(open, open >> 1) & 1) != 0 ? "open" : "closed");
    rows.Number(queued[&channel]);
    rows.Number(counters.sent);
    rows.Number(counters.failed_attempts);
    rows.Number(counters.trips);
    rows.TextOrNull(errors[&channel]);
    rows.Bool(!channel.secret.empty());
    rows.TextOrNull(channel.username);
    rows.TextOrNull(channel.mail_from);
    rows.Bool(channel.starttls || channel.Endpoint().find("s://") != std::string::npos);
    rows.TextOrNull(channel.ca_file);
    rows.TextOrNull(channel.proxy.empty() ? "" : alerts::Channel{"", channel.proxy}.Endpoint());
    rows.EndRow();
  }
}

void AlertStatusRows(const FunctionCall& /*call*/, const NodeState& state,
                     shared::RowWriter& rows) {
  auto& task = TaskOf<AlertTask>();
  const alerts::Engine* engine = task.engine();
  if (engine == nullptr) {
    return;
  }
  std::size_t queued = 0;
  for (const alerts::Alert* alert : KnownAlerts(state)) {
    queued += alert->OpenNotifications();
  }
  const std::optional<alerts::Beacon> beacon = SendersBeacon(state);
  std::string problem = task.problem();
  if (engine->catalog().in_use() && !(beacon && beacon->able)) {
    problem = beacon
                  ? "the sender's monitor worker does not run; see max_worker_processes and its log"
                  : "there is no sender";
  }
  rows.TextOrNull(beacon ? state.cluster.NameOf(engine->sender()) : "");
  rows.Bool(engine->quorum_lost());
  rows.Number(queued);
  rows.Number(alerts::Dispatcher::kMaxQueued);
  rows.Number(engine->dispatcher().dropped());
  rows.Number(engine->overflow());
  rows.TextOrNull(problem);
  rows.EndRow();
}

void SubjectRows(const FunctionCall& /*call*/, const NodeState& /*state*/,
                 shared::RowWriter& rows) {
  for (const alerts::Subject& subject : alerts::Subjects()) {
    rows.Text(subject.name);
    rows.Text(alerts::ToString(subject.type));
    rows.Text(alerts::ToString(subject.scope));
    rows.Text(subject.description);
    rows.TextOrNull(subject.choices);
    rows.EndRow();
  }
}

void SubjectValueRows(const FunctionCall& /*call*/, const NodeState& state,
                      shared::RowWriter& rows) {
  const alerts::Engine* engine = TaskOf<AlertTask>().engine();
  const alerts::Observation seen =
      Observe(state, engine != nullptr && !engine->quorum_lost() && engine->beacon().ready,
              engine != nullptr && engine->beacon().ready);
  for (const alerts::Subject& subject : alerts::Subjects()) {
    for (const alerts::Instance& instance : seen.InScope(subject.scope)) {
      const alerts::Value& value = instance.Get(subject);
      rows.Text(subject.name);
      rows.Text(instance.name());
      if (const auto* text = std::get_if<std::string>(&value)) {
        rows.Text(*text);
      } else {
        rows.TextOrNull(value.index() == 0 ? "" : alerts::ToString(value));
      }
      rows.EndRow();
    }
  }
}

const RegisteredView kAlertsView("alerts", ActiveAlertRows);
const RegisteredView kAlertHistoryView("alert_history", AlertHistoryRows);
const RegisteredView kNotificationsView("alert_notifications", NotificationRows);
const RegisteredView kAlertRulesView("alert_rules", AlertRuleRows);
const RegisteredView kSilencesView("alert_silences", SilenceRows);
const RegisteredView kChannelsView("alert_channels", ChannelRows);
const RegisteredView kAlertStatusView("alert_status", AlertStatusRows);
const RegisteredView kSubjectsView("alert_subjects", SubjectRows);
const RegisteredView kSubjectValuesView("alert_values", SubjectValueRows);

}  // namespace
}  // namespace pgquorum::consensus
