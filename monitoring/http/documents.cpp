#include "monitoring/http/documents.h"

#include <algorithm>
#include <array>
#include <cinttypes>
#include <cstdio>

#include <nlohmann/json.hpp>

#include "monitoring/http/probes.h"

#include "base/pure.h"

namespace pgquorum::http {
namespace {

using Json = nlohmann::ordered_json;

// The first columns of the views.
// clang-format off
enum HistoryColumn : std::size_t {
  kEpoch, kGeneration, kKind, kOutcome, kOldPrimary, kNewPrimary, kTimeline,
  kDetectedAt, kStartedAt, kAppointedAt, kFinishedAt, kReason
};
enum AlertColumn : std::size_t { kName, kSubject, kState, kSeverity, kSince, kValue, kSilenced };
enum ChannelColumn : std::size_t { kChannel, kEndpoint, kBreaker, kQueued };
enum ScheduleColumn : std::size_t { kDueAt, kTarget, kOrderState };
// clang-format on

constexpr std::size_t kShownChanges = 20;
// The release of Patroni whose documents these follow. Its clients choose by it what to expect.
constexpr char kPatroniVersion[] = "4.1.0";

// Users' text need not be valid UTF-8.
std::string Dump(const Json& json) {
  return json.dump(-1, ' ', false, Json::error_handler_t::replace) + "\n";
}

Json TextOrNull(const std::string& text) {
  return text.empty() ? Json() : Json(text);
}

Json NumberOrNull(int64_t number) {
  return number == 0 ? Json() : Json(number);
}

// ISO 8601 in UTC, with `separator` between date and time.
Json Timestamp(int64_t unix_us, char separator) {
  constexpr int64_t kDayUs = 86'400'000'000;
  constexpr int64_t kYear10000Us = 2'932'897 * kDayUs;
  if (unix_us <= 0 || unix_us >= kYear10000Us) {
    return nullptr;
  }
  auto day = static_cast<int>(unix_us / kDayUs);
  int year = 1970;
  const auto leap = [&year] { return year % 4 == 0 && (year % 100 != 0 || year % 400 == 0); };
  for (; day >= (leap() ? 366 : 365); ++year) {
    day -= leap() ? 366 : 365;
  }
  const std::array<int, 12> lengths = {31, leap() ? 29 : 28, 31, 30, 31, 30, 31, 31, 30, 31, 30,
                                       31};
  std::size_t month = 0;
  for (; day >= lengths[month]; ++month) {
    day -= lengths[month];
  }
  const auto second = static_cast<int>(unix_us % kDayUs / 1'000'000);
  std::array<char, 96> text{};
  (void)snprintf(text.data(), text.size(), "%04d-%02zu-%02d%c%02d:%02d:%02d.%06d+00:00", year,
                 month + 1, day + 1, separator, second / 3600, second / 60 % 60, second % 60,
                 static_cast<int>(unix_us % 1'000'000));
  return text.data();
}

std::string LsnText(uint64_t lsn) {
  std::array<char, 40> text{};
  (void)snprintf(text.data(), text.size(), "%" PRIX64 "/%" PRIX64, lsn >> 32, lsn & 0xffffffff);
  return text.data();
}

void AddTags(Json& json, const Member& member) {
  for (const auto& [name, value] : member.tags) {
    json["tags"][name] = value == "true" || value == "false" ? Json(value == "true") : Json(value);
  }
}

// `otherwise` is for a server that has left recovery and may not commit.
const char* RoleName(const Node& node, const char* primary, const char* otherwise) {
  if (node.witness) {
    return "witness";
  }
  return node.in_recovery ? "replica" : node.gate_open ? primary : otherwise;
}

void AddHealth(Json& json, const Node& node, const ViewCache& views) {
  const Verdict verdict = JudgeNode(node);
  json["status"] = verdict.status;
  if (!verdict.reason.empty()) {
    json["reason"] = verdict.reason;
  }
  json["node_id"] = node.name;
  json["ha_mode"] = RoleName(node, "master", "fenced");
  Json& components = json["components"];
  components["database"] = node.running && !node.stopping && !node.listener_failed ? "up" : "down";
  if (!node.standalone) {
    components["consensus"] = !node.worker_alive ? "down" : node.has_quorum ? "up" : "no quorum";
  }
  components["metrics"] = views.breaker_open() ? "partial" : "up";
}

void AddReplication(Json& json, const Node& node) {
  for (const Member& member : node.members) {
    if (member.streaming && member.upstream == node.name) {
      json["replication"].push_back({{"usename", "pgquorum_replicator"},
                                     {"application_name", member.application_name},
                                     {"client_addr", member.host},
                                     {"state", "streaming"},
                                     {"sync_state", member.synchronous ? "quorum" : "async"},
                                     {"sync_priority", member.synchronous ? 1 : 0}});
    }
  }
}

void AddWal(Json& json, const Node& node) {
  if (node.in_recovery) {
    json["xlog"] = {{"received_location", node.flush_lsn},
                    {"replayed_location", node.replay_lsn},
                    {"replayed_timestamp", Timestamp(node.replayed_at_us, ' ')},
                    {"paused", node.replay_paused}};
  } else {
    json["xlog"]["location"] = node.flush_lsn;
  }
  json["timeline"] = node.timeline;
  if (node.streaming) {
    json["replication_state"] = "streaming";
  }
  if (node.in_recovery && node.self().synchronous) {
    json["sync_standby"] = true;
    json["quorum_standby"] = true;
  }
  AddReplication(json, node);
}

const char* MemberRole(const Node& node, const Member& member) {
  if (member.role == Role::kWitness) {
    return "witness";
  }
  if (member.name == node.primary) {
    return "leader";
  }
  if (&member == node.StandbyLeader()) {
    return "standby_leader";
  }
  return member.synchronous ? "quorum_standby" : "replica";
}

const char* MemberState(const Member& member) {
  if (member.health == Health::kUnknown) {
    return "unknown";
  }
  return member.health == Health::kFailed ? "stopped" : member.streaming ? "streaming" : "running";
}

void AddLag(Json& json, const Node& node, const Member& member) {
  const auto reports = [](const Member* one) {
    return one != nullptr && one->health != Health::kUnknown && one->health != Health::kFailed;
  };
  const Member* primary =
      node.primary.empty() ? node.StandbyLeader() : node.FindMember(node.primary);
  const auto lag = [&](uint64_t lsn) {
    return reports(&member) && reports(primary)
               ? Json(primary->flush_lsn - std::min(primary->flush_lsn, lsn))
               : Json("unknown");
  };
  json["lsn"] = LsnText(member.replay_lsn);
  json["replay_lsn"] = LsnText(member.replay_lsn);
  json["receive_lsn"] = LsnText(member.flush_lsn);
  json["lag"] = lag(member.replay_lsn);
  json["replay_lag"] = lag(member.replay_lsn);
  json["receive_lag"] = lag(member.flush_lsn);
  json["lag_ms"] = member.lag_ms ? Json(*member.lag_ms) : Json();
  json["upstream"] = TextOrNull(member.upstream);
}

Json MemberJson(const Node& node, const Member& member) {
  constexpr const char* kStatuses[] = {"unknown", "healthy", "degraded",
                                       "failed",  "fenced",  "drained"};
  Json json = {
      {"name", member.name}, {"role", MemberRole(node, member)}, {"state", MemberState(member)}};
  if (!member.url.empty()) {
    json["api_url"] = member.url + "/patroni";
  }
  json["host"] = member.host;
  json["port"] = member.port;
  if (member.role != Role::kWitness) {
    json["timeline"] = NumberOrNull(member.timeline);
    if (member.name == node.primary) {
      json["lsn"] = LsnText(member.flush_lsn);
    } else {
      AddLag(json, node, member);
    }
  }
  AddTags(json, member);
  json["status"] = kStatuses[static_cast<std::size_t>(member.health)];
  json["health_score"] = member.health_score ? Json(*member.health_score) : Json();
  json["reason"] = TextOrNull(member.reason);
  for (const auto& [flag, set] :
       {std::pair("pending_restart", member.pending_restart),
        std::pair("observer", member.role == Role::kObserver), std::pair("fenced", member.fenced),
        std::pair("drained", member.drained)}) {
    if (set) {
      json[flag] = true;
    }
  }
  return json;
}

Json ClusterJson(const Node& node, const ViewCache& views) {
  Json json = {{"members", Json::array()}};
  for (const Member& member : node.members) {
    json["members"].push_back(MemberJson(node, member));
  }
  if (node.failover_paused) {
    json["pause"] = true;
  }
  const Rows* schedule = views.Find(kScheduleView);
  if (schedule != nullptr && !schedule->empty() &&
      TextAt(schedule->front(), kOrderState) == "pending") {
    json["scheduled_switchover"] = {{"at", Timestamp(NumberAt(schedule->front(), kDueAt), 'T')},
                                    {"from", node.primary},
                                    {"to", TextOrNull(TextAt(schedule->front(), kTarget))}};
  }
  json["scope"] = node.cluster;
  json["cluster_status"] = node.cluster_status;
  return json;
}

Json ChangesJson(const Rows& history) {
  Json json = Json::array();
  for (std::size_t i = 0; i < std::min(history.size(), kShownChanges); ++i) {
    const Row& row = history[i];
    json.push_back({{"epoch", NumberAt(row, kEpoch)},
                    {"kind", TextAt(row, kKind)},
                    {"outcome", TextAt(row, kOutcome)},
                    {"old_primary", TextOrNull(TextAt(row, kOldPrimary))},
                    {"new_primary", TextOrNull(TextAt(row, kNewPrimary))},
                    {"timeline", NumberOrNull(NumberAt(row, kTimeline))},
                    {"detected_us", NumberOrNull(NumberAt(row, kDetectedAt))},
                    {"started_us", NumberOrNull(NumberAt(row, kStartedAt))},
                    {"appointed_us", NumberOrNull(NumberAt(row, kAppointedAt))},
                    {"finished_us", NumberOrNull(NumberAt(row, kFinishedAt))},
                    {"reason", TextAt(row, kReason)}});
  }
  return json;
}

Json RouterJson(const router::Counters& counters) {
  Json servers = Json::array();
  for (const router::NodeCounters& node : counters.nodes) {
    servers.push_back({{"name", node.name},
                       {"connections", node.backends},
                       {"write_transactions", node.write_transactions},
                       {"read_transactions", node.read_transactions}});
  }
  return {{"listening", counters.listening},
          {"clients", counters.clients},
          {"waiting", counters.waiting},
          {"pinned", counters.pinned},
          {"servers", servers}};
}

Json FusionJson(const FusionInstance& fusion) {
  return {{"open", fusion.open},
          {"members", fusion.members},
          {"evicted", fusion.evicted},
          {"recovering", fusion.recovering},
          {"hits", fusion.hits},
          {"misses", fusion.misses},
          {"pages_received", fusion.pages_received},
          {"pages_sent", fusion.pages_sent},
          {"transfer_us", fusion.transfer_us},
          {"past_images", fusion.past_images},
          {"remastered", fusion.remastered},
          {"global_locks", fusion.global_locks},
          {"lock_waits", fusion.lock_waits},
          {"deadlocks", fusion.deadlocks},
          {"messages_sent", fusion.messages_sent},
          {"unacknowledged", fusion.unacknowledged}};
}

Json FiringJson(const Rows& alerts) {
  Json json = Json::array();
  for (const Row& row : alerts) {
    if (TextAt(row, kState) == "firing") {
      json.push_back({{"name", TextAt(row, kName)},
                      {"subject", TextOrNull(TextAt(row, kSubject))},
                      {"severity", TextAt(row, kSeverity)},
                      {"since_us", NumberOrNull(NumberAt(row, kSince))},
                      {"value", TextOrNull(TextAt(row, kValue))},
                      {"silenced", TextAt(row, kSilenced) == "t"}});
    }
  }
  return json;
}

}  // namespace

std::string NodeDocument(const Node& node, const ViewCache& views, const std::string& refusal) {
  Json json = {{"state", node.stopping  ? "stopping"
                         : node.running ? "running"
                                        : "starting"},
               {"postmaster_start_time", Timestamp(node.started_us, ' ')},
               {"role", RoleName(node, "primary", "demoted")},
               {"server_version", node.server_version}};
  const Member* standby_leader = node.StandbyLeader();
  if (standby_leader == &node.self() && node.in_recovery) {
    json["role"] = "standby_leader";
  }
  if (node.running && !node.witness) {
    AddWal(json, node);
  }
  if (!node.standalone && node.primary.empty() && standby_leader == nullptr) {
    json["cluster_unlocked"] = true;
  }
  if (node.failover_paused) {
    json["pause"] = true;
  }
  if (node.has_quorum) {
    json["dcs_last_seen"] = node.now_us / 1'000'000;
  }
  AddTags(json, node.self());
  json["database_system_identifier"] = std::to_string(node.system_identifier);
  if (node.self().pending_restart) {
    json["pending_restart"] = true;
  }
  json["patroni"] = {{"version", kPatroniVersion}, {"scope", node.cluster}, {"name", node.name}};
  json["pgquorum"]["version"] = node.version;
  AddHealth(json, node, views);
  if (!refusal.empty()) {
    json["reason"] = refusal;
  }
  return Dump(json);
}

std::string HealthDocument(const Node& node, const ViewCache& views) {
  Json json;
  AddHealth(json, node, views);
  return Dump(json);
}

std::string ClusterDocument(const Node& node, const ViewCache& views) {
  return Dump(ClusterJson(node, views));
}

// Patroni's entries, oldest first: the timeline that ended, where, why, when, and the new primary.
std::string HistoryDocument(const ViewCache& views) {
  Json json = Json::array();
  const Rows* history = views.Find(kHistoryView);
  const Rows* timelines = views.Find(kTimelinesView);
  if (history == nullptr || timelines == nullptr) {
    return Dump(json);
  }
  for (const Row& timeline : *timelines) {
    const auto change = std::find_if(history->begin(), history->end(), [&](const Row& row) {
      return NumberAt(row, kTimeline) == NumberAt(timeline, 0);
    });
    if (change != history->end() && TextAt(*change, kKind) != "bootstrap") {
      json.push_back({NumberAt(timeline, 1), NumberAt(timeline, 2),
                      TextAt(*change, kKind) + ": " + TextAt(*change, kReason),
                      Timestamp(NumberAt(*change, kAppointedAt), 'T'),
                      TextAt(*change, kNewPrimary)});
    }
  }
  return Dump(json);
}

std::string ConfigDocument(const Rows& config) {
  Json json = Json::object();
  Json parameters = Json::object();
  Json settings = Json::object();
  for (const Row& row : config) {
    const std::string section = TextAt(row, 0);
    if (section.empty()) {
      json[TextAt(row, 1)] = Json::parse(TextAt(row, 2), nullptr, false);
    } else {
      (section == "parameter" ? parameters : settings)[TextAt(row, 1)] = TextAt(row, 2);
    }
  }
  json["postgresql"]["parameters"] = parameters;
  json["pgquorum"] = settings;
  return Dump(json);
}

std::string StatusDocument(const Node& node, const ViewCache& views) {
  Json json = ClusterJson(node, views);
  AddHealth(json, node, views);
  json["version"] = node.version;
  json["now_us"] = node.now_us;
  json["standalone"] = node.standalone;
  json["raft_leader"] = TextOrNull(node.raft_leader);
  json["term"] = node.term;
  json["required_acks"] = node.required_acks;
  json["coordinator_state"] = TextOrNull(node.coordinator_state);
  const Rows* history = views.FindLast(kHistoryView);
  const Rows* alerts = views.Find(kAlertsView);
  json["history"] = history == nullptr ? Json() : ChangesJson(*history);
  json["fusion"] = node.fusion ? FusionJson(*node.fusion) : Json();
  json["router"] = node.router ? RouterJson(*node.router) : Json();
  json["alerts"] = alerts == nullptr ? Json() : FiringJson(*alerts);
  return Dump(json);
}

std::string ObservabilityDocument(const ViewCache& views, const Counters& counters) {
  uint64_t requests = 0;
  for (const auto& [key, count] : counters.responses) {
    requests += count;
  }
  Json json = {{"status", views.breaker_open() ? "degraded" : "healthy"}};
  json["collection"] = {{"scrapes", counters.scrapes},
                        {"last_scrape_us", counters.last_scrape_us},
                        {"last_scrape_bytes", counters.last_scrape_bytes},
                        {"view_fetches", views.counters().fetches},
                        {"view_failures", views.counters().failures}};
  json["circuit_breaker"] = {{"state", views.breaker_open() ? "open" : "closed"},
                             {"trips", views.counters().timeouts}};
  // Without their endpoints, which are none of an anonymous client's business.
  json["alert_channels"] = Json::array();
  if (const Rows* channels = views.Find(kChannelsView)) {
    for (const Row& row : *channels) {
      json["alert_channels"].push_back({{"channel", TextAt(row, kChannel)},
                                        {"circuit_breaker", TextAt(row, kBreaker)},
                                        {"queued", NumberAt(row, kQueued)}});
    }
  }
  json["http"] = {{"requests", requests},
                  {"connections_open", counters.connections_open},
                  {"connections_max", kMaxConnections},
                  {"connections_accepted", counters.connections_accepted},
                  {"connections_evicted", counters.connections_evicted},
                  {"connections_timed_out", counters.connections_timed_out}};
  return Dump(json);
}

std::string ErrorDocument(const Status& error) {
  Json json;
  json["error"] = error.message();
  if (!error.hint().empty()) {
    json["hint"] = error.hint();
  }
  return Dump(json);
}

}  // namespace pgquorum::http
