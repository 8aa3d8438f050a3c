// Alert rules, silences, channels, and notifications by hand.
#include "base/text.h"
#include "bgworkers/consensus/tasks/alert_task.h"

#include "bgworkers/consensus/wall_clock.h"
#include "monitoring/alerts/text.h"

namespace pgquorum::consensus {
namespace {

constexpr int64_t kMaxAlertIntervalMs = int64_t{366} * 24 * 3600 * 1000;

const alerts::Catalog& AlertCatalog(const NodeState& state) {
  return TaskOf<AlertTask>().CatalogOf(state);
}

Status FirstError(std::initializer_list<Status> statuses) {
  for (const Status& status : statuses) {
    if (!status.ok()) {
      return status;
    }
  }
  return Status::Ok();
}

Status RequireArguments(const FunctionCall& call, std::initializer_list<const char*> names) {
  for (const char* name : names) {
    if (!call.Text(name)) {
      return Status::Error("22004", std::string(name) + " must not be null");
    }
  }
  return Status::Ok();
}

Status CheckAlertInterval(const FunctionCall& call, const std::string& name) {
  return call.Integer(name).value_or(0) <= kMaxAlertIntervalMs
             ? Status::Ok()
             : Status::Error("22023", name + " must not exceed one year");
}

Status CheckRepeatInterval(const FunctionCall& call) {
  constexpr int64_t kMinMs = 1000;
  return call.Integer("repeat_interval").value_or(kMinMs) >= kMinMs
             ? CheckAlertInterval(call, "repeat_interval")
             : Status::Error("22023", "repeat_interval must be at least one second")
                   .WithHint("With NULL, each target is notified once.");
}

Status CheckRoom(const NodeState& state, const char* space, const std::string& key,
                 std::size_t limit) {
  const failover::RecordStore::Space& records = state.cluster.records().InSpace(space);
  if (records.size() >= limit && !records.contains(key)) {
    return Status::Error("53400", "too many " + std::string(space) + "s")
        .WithDetail("A cluster has at most " + std::to_string(limit) + ".");
  }
  return Status::Ok();
}

Status NoSuchRule(const std::string& name) {
  return Status::Error("42704", "alert \"" + name + "\" does not exist")
      .WithHint("system.alert_rules lists the alerts.");
}

Status CheckChannelsExist(const alerts::Catalog& catalog, const std::vector<std::string>& targets) {
  for (const std::string& target : targets) {
    if (catalog.ChannelOf(target) == nullptr) {
      return Status::Error("42704", "no channel reaches \"" + target + "\"")
          .WithHint("Add one with system.set_alert_channel().");
    }
  }
  return Status::Ok();
}

// For the audit log.
std::string RuleSummary(const alerts::Catalog& catalog, const std::string& name) {
  const auto found = catalog.rules.find(name);
  return found == catalog.rules.end() ? "" : found->second.condition.text();
}

std::string ChannelSummary(const alerts::Catalog& catalog, const std::string& name) {
  const auto found = catalog.channels.find(name);
  return found == catalog.channels.end() ? "" : found->second.Endpoint();
}

CommandPlan RecordPlan(const NodeState& state, const char* space, const std::string& key,
                       std::string value, failover::Change change) {
  CommandPlan plan{alerts::Replace(state.cluster.records(), space, key, std::move(value))};
  plan.change = std::move(change);
  return plan;
}

Result<alerts::Rule> RuleOf(const FunctionCall& call) {
  const auto name = alerts::ParseRuleName(call.Text("name").value_or(""));
  const auto condition = alerts::Condition::Parse(call.Text("condition").value_or(""));
  const auto targets = alerts::ParseTargets(call.Text("notify").value_or("{}"));
  const auto severity = alerts::ParseSeverity(call.Text("severity").value_or("warning"));
  const std::string message = call.Text("message").value_or("");
  Status valid =
      FirstError({RequireArguments(call, {"name", "condition"}), name.status(), condition.status(),
                  targets.status(), severity.status(), alerts::CheckMessage("message", message),
                  CheckAlertInterval(call, "pending_for"),
                  CheckAlertInterval(call, "resolve_after"), CheckRepeatInterval(call)});
  if (!valid.ok()) {
    return valid;
  }
  return alerts::Rule{
      name.value(),
      condition.value(),
      targets.value(),
      call.Text("severity") ? severity.value() : alerts::DefaultSeverity(condition.value()),
      call.Integer("pending_for").value_or(0),
      call.Integer("resolve_after").value_or(0),
      message,
      call.Integer("repeat_interval").value_or(0)};
}

// The result is a warning for the caller, if there is one.
Result<CommandPlan> CreateAlert(const FunctionCall& call, const NodeState& state) {
  const Result<alerts::Rule> parsed = RuleOf(call);
  if (!parsed.ok()) {
    return parsed.status();
  }
  const alerts::Rule& rule = parsed.value();
  if (state.cluster.records().Find(alerts::kRuleSpace, rule.name) != nullptr &&
      !call.Bool("or_replace").value_or(false)) {
    return Status::Error("42710", "alert \"" + rule.name + "\" already exists")
        .WithHint("Drop it first, or call system.create_alert() with or_replace => true.");
  }
  if (Status room = CheckRoom(state, alerts::kRuleSpace, rule.name, alerts::kMaxRules);
      !room.ok()) {
    return room;
  }
  const alerts::Catalog& catalog = AlertCatalog(state);
  CommandPlan plan =
      RecordPlan(state, alerts::kRuleSpace, rule.name, alerts::Encode(rule),
                 {rule.name, RuleSummary(catalog, rule.name), rule.condition.text()});
  plan.completion = [warning = CheckChannelsExist(catalog, rule.targets).message()](
                        const NodeState&) { return Outcome(warning); };
  return plan;
}

Result<CommandPlan> DropAlert(const FunctionCall& call, const NodeState& state) {
  const auto name = alerts::ParseRuleName(call.Text("name").value_or(""));
  if (Status valid = FirstError({RequireArguments(call, {"name"}), name.status()}); !valid.ok()) {
    return valid;
  }
  if (state.cluster.records().Find(alerts::kRuleSpace, name.value()) == nullptr) {
    return call.Bool("if_exists").value_or(false) ? Result<CommandPlan>(CommandPlan())
                                                  : NoSuchRule(name.value());
  }
  return RecordPlan(state, alerts::kRuleSpace, name.value(), "",
                    {name.value(), RuleSummary(AlertCatalog(state), name.value()), ""});
}

alerts::Silence SilenceOf(const FunctionCall& call) {
  return {AsciiLower(call.Text("name").value_or("")), call.Text("node").value_or("")};
}

Result<CommandPlan> SilenceAlert(const FunctionCall& call, const NodeState& state) {
  alerts::Silence silence = SilenceOf(call);
  silence.reason = call.Text("reason").value_or("");
  silence.user = call.user();
  const bool rule_known = !call.Text("name") || AlertCatalog(state).rules.contains(silence.rule);
  Status valid =
      FirstError({RequireArguments(call, {"duration"}), CheckAlertInterval(call, "duration"),
                  rule_known ? Status::Ok()
                             : NoSuchRule(alerts::Printable(silence.rule, alerts::kMaxNameBytes)),
                  call.Text("node") ? state.NamedMember(call, "node").status() : Status::Ok(),
                  alerts::CheckMessage("reason", silence.reason),
                  CheckRoom(state, alerts::kSilenceSpace, silence.Key(), alerts::kMaxSilences)});
  if (!valid.ok()) {
    return valid;
  }
  silence.until_us = UnixMicroseconds() + call.Integer("duration").value_or(0) * 1000;
  CommandPlan plan = RecordPlan(state, alerts::kSilenceSpace, silence.Key(),
                                alerts::Encode(silence), {silence.Key(), "", "silenced"});
  plan.completion = [until = std::to_string(silence.until_us)](const NodeState&) {
    return Outcome(until);
  };
  return plan;
}

Result<CommandPlan> UnsilenceAlert(const FunctionCall& call, const NodeState& state) {
  const std::string key = SilenceOf(call).Key();
  if (state.cluster.records().Find(alerts::kSilenceSpace, key) == nullptr) {
    return Status::Error("42704", "there is no such silence")
        .WithHint("Pass name and node as system.alert_silences shows them.");
  }
  return RecordPlan(state, alerts::kSilenceSpace, key, "", {key, "silenced", ""});
}

Result<CommandPlan> SetAlertChannel(const FunctionCall& call, const NodeState& state) {
  const auto text = [&call](const char* name) { return call.Text(name).value_or(""); };
  const Result<alerts::Channel> checked =
      alerts::CheckChannel({text("channel"), text("url"), text("secret"), text("username"),
                            text("mail_from"), false, text("ca_file"), text("proxy")},
                           call.Bool("starttls"));
  const std::string name = alerts::NormalizedChannelName(text("channel"));
  Status valid = FirstError({RequireArguments(call, {"channel", "url"}), checked.status(),
                             CheckRoom(state, alerts::kChannelSpace, name, alerts::kMaxChannels)});
  if (!valid.ok()) {
    return valid;
  }
  return RecordPlan(state, alerts::kChannelSpace, name, alerts::Encode(checked.value()),
                    {name, ChannelSummary(AlertCatalog(state), name), checked.value().Endpoint()});
}

Result<CommandPlan> DropAlertChannel(const FunctionCall& call, const NodeState& state) {
  if (Status valid = RequireArguments(call, {"channel"}); !valid.ok()) {
    return valid;
  }
  const std::string name = alerts::NormalizedChannelName(call.Text("channel").value_or(""));
  if (state.cluster.records().Find(alerts::kChannelSpace, name) == nullptr) {
    if (call.Bool("if_exists").value_or(false)) {
      return CommandPlan();
    }
    return Status::Error("42704",
                         "alert channel \"" + alerts::Printable(name, 128) + "\" does not exist")
        .WithHint("system.alert_channels lists the channels.");
  }
  return RecordPlan(state, alerts::kChannelSpace, name, "",
                    {name, ChannelSummary(AlertCatalog(state), name), ""});
}

Result<uint64_t> PostNotice(const NodeState& state, alerts::Alert notice,
                            const std::vector<std::string>& targets) {
  alerts::Engine* engine = TaskOf<AlertTask>().engine();
  if (Status reached = CheckChannelsExist(AlertCatalog(state), targets); !reached.ok()) {
    return reached;
  }
  if (engine == nullptr) {
    return Status::Error("57P03", "the consensus worker is starting").WithHint("Try again.");
  }
  notice.subject = "cluster";
  notice.began_us = notice.fired_us = UnixMicroseconds();
  notice.observer = state.cluster.NameOf(state.self);
  for (const std::string& target : targets) {
    notice.deliveries.push_back({target});
  }
  return engine->Post(std::move(notice));
}

Result<CommandPlan> SendAlert(const FunctionCall& call, const NodeState& state) {
  const auto name = alerts::ParseRuleName(call.Text("name").value_or(""));
  const auto targets = alerts::ParseTargets(call.Text("notify").value_or("{}"));
  const auto severity = alerts::ParseSeverity(call.Text("severity").value_or(""));
  alerts::Alert notice;
  notice.value = call.Text("message").value_or("");
  Status valid = FirstError({RequireArguments(call, {"name", "message", "notify", "severity"}),
                             name.status(), targets.status(), severity.status(),
                             alerts::CheckMessage("message", notice.value)});
  if (!valid.ok()) {
    return valid;
  }
  notice.rule = name.value();
  notice.severity = severity.value();
  notice.state = alerts::State::kNotice;
  const Result<uint64_t> id = PostNotice(state, std::move(notice), targets.value());
  if (!id.ok()) {
    return id.status();
  }
  // Until it is in the records or, without a quorum, this node has taken it on.
  return CommandPlan{std::nullopt, [id = id.value()](const NodeState&) {
                       const alerts::Engine& engine = *TaskOf<AlertTask>().engine();
                       const bool safe = !engine.local().contains(id) || engine.quorum_lost();
                       return safe ? Outcome(alerts::IdText(id)) : std::nullopt;
                     }};
}

Outcome TestOutcome(uint64_t id) {
  const alerts::Alert* test = TaskOf<AlertTask>().engine()->Find(id);
  if (test != nullptr && test->OpenNotifications() > 0) {
    return std::nullopt;
  }
  if (test != nullptr &&
      test->deliveries[0][alerts::Phase::kFiring].stage == alerts::Stage::kSent) {
    return std::string();
  }
  return Status::Error("08001", "the test notification was not delivered")
      .WithDetail(test == nullptr ? "" : test->error);
}

Result<CommandPlan> TestAlertChannel(const FunctionCall& call, const NodeState& state) {
  const auto target = alerts::ParseTarget(call.Text("target").value_or(""));
  if (Status valid = FirstError({RequireArguments(call, {"target"}), target.status()});
      !valid.ok()) {
    return valid;
  }
  alerts::Alert test;
  test.rule = "test";
  test.severity = alerts::Severity::kInfo;
  test.state = alerts::State::kTest;
  test.value = "This is a test of the notification channel.";
  const Result<uint64_t> id = PostNotice(state, std::move(test), {target.value()});
  if (!id.ok()) {
    return id.status();
  }
  return CommandPlan{std::nullopt, [id = id.value()](const NodeState&) { return TestOutcome(id); }};
}

const RegisteredCommand kCreateAlert("create_alert", CreateAlert);
const RegisteredCommand kDropAlert("drop_alert", DropAlert);
const RegisteredCommand kSilenceAlert("silence_alert", SilenceAlert);
const RegisteredCommand kUnsilenceAlert("unsilence_alert", UnsilenceAlert);
const RegisteredCommand kSetAlertChannel("set_alert_channel", SetAlertChannel);
const RegisteredCommand kDropAlertChannel("drop_alert_channel", DropAlertChannel);
const RegisteredCommand kSendAlert("send_alert", SendAlert);
const RegisteredCommand kTestAlertChannel("test_alert_channel", TestAlertChannel);

}  // namespace
}  // namespace pgquorum::consensus
