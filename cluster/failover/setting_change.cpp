#include "cluster/failover/setting_change.h"

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "cluster/failover/node_name.h"
#include "cluster/failover/region_change.h"
#include "cluster/failover/regions.h"
#include "cluster/failover/setting_names.h"
#include "cluster/failover/setting_table.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr std::string_view kPreferredStandbysKey = "pgquorum.preferred_standbys";
constexpr std::string_view kMinimumAcksKey = "pgquorum.minimum_acks";
constexpr std::string_view kSynchronousAcksKey = "pgquorum.synchronous_acks";
constexpr std::string_view kReplicationModeKey = "pgquorum.replication_mode";

std::string FoldCase(std::string_view text) {
  std::string lower(text);
  for (char& c : lower) {
    c = c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
  }
  return lower;
}

std::string InMs(TimeNs time) {
  return std::to_string(time / kMs) + " ms";
}

Status BadValue(std::string_view name, std::string_view value) {
  return Status::Error("22023", "invalid value for parameter \"" +
                                    std::string(name.substr(kSettingPrefix.size())) + "\": \"" +
                                    Settings::Shown(name, value) + "\"");
}

std::optional<std::string_view> Meaning(const WordPairs& pairs, std::string_view word) {
  const auto found = std::ranges::find(pairs, word, &WordPairs::value_type::first);
  return found == pairs.end() ? std::nullopt : std::optional(found->second);
}

// The main spelling of a boolean or an enum's value.
std::string MainSpelling(const SettingInfo& setting, std::string_view value) {
  static const WordPairs kBooleans = {{"true", "on"},   {"yes", "on"}, {"t", "on"},  {"y", "on"},
                                      {"1", "on"},      {"no", "off"}, {"f", "off"}, {"n", "off"},
                                      {"false", "off"}, {"0", "off"}};
  const std::string word = FoldCase(value);
  const std::string_view plain =
      setting.type == SettingType::kBool ? Meaning(kBooleans, word).value_or(word) : word;
  return std::string(Meaning(setting.synonyms, word).value_or(plain));
}

Result<std::string> NormalizeValue(const SettingInfo& setting, std::string_view name,
                                   std::string_view value) {
  if (value.size() > kMaxSettingBytes) {
    return Status::Error("22023", "the value of a cluster setting may have " +
                                      std::to_string(kMaxSettingBytes) + " bytes at most");
  }
  const bool is_word = setting.type == SettingType::kBool || setting.type == SettingType::kEnum;
  std::string normalized = is_word ? MainSpelling(setting, value) : std::string(value);
  if (const auto capability = Meaning(setting.planned, normalized)) {
    return Status::Error("0A000", "value \"" + normalized + "\" of parameter \"" +
                                      std::string(name.substr(kSettingPrefix.size())) +
                                      "\" is not supported yet")
        .WithDetail("It needs " + std::string(*capability) +
                    ", which this version of pgquorum does not have.");
  }
  if (!Settings::Validate(setting.name, normalized).ok()) {
    std::string allowed = setting.allowed;
    for (const auto& [synonym, meaning] : setting.synonyms) {
      allowed.append(", ").append(synonym);
    }
    return BadValue(name, value).WithHint("Available values: " + allowed + ".");
  }
  if (setting.name == "pgquorum.failover_slots" &&
      value.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_, \t") != std::string::npos) {
    return BadValue(name, value)
        .WithHint("Names of slots have only lower case letters, digits and underscores.");
  }
  return normalized;
}

Result<std::string> AcksOfQuorumSize(const ClusterState& cluster, std::string_view name,
                                     std::string_view value) {
  const auto nodes = static_cast<int64_t>(cluster.DataMembers());
  const std::optional<int64_t> size = IntSetting{1, nodes, SettingUnit::kNone}.Parse(value);
  if (!size) {
    return BadValue(name, value)
        .WithDetail("It counts the data nodes that hold a commit, the primary included.")
        .WithHint("Available values: 1 to " + std::to_string(nodes) +
                  ", the number of voting data nodes.");
  }
  return std::to_string(*size - 1);
}

// Names that are no voters are kept, as PostgreSQL keeps those of standbys that are not there yet.
Result<std::string> NormalizeStandbys(const ClusterState& cluster, std::string_view list,
                                      std::vector<std::string>& warnings) {
  std::string normalized;
  for (const std::string& name : SplitNames(list)) {
    if (name.empty() || name.size() > kMaxNameLength ||
        NormalizedName(name).find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_") !=
            std::string::npos) {
      return Status::Error("22023", "invalid node name \"" + name + "\"")
          .WithHint("system.cluster_health lists the members.");
    }
    const auto member = std::ranges::find_if(cluster.members(), [&name](const auto& entry) {
      return FoldCase(entry.second.info.name) == FoldCase(name);
    });
    if (member == cluster.members().end() || !member->second.data() ||
        !member->second.info.voting) {
      warnings.push_back("\"" + name +
                         "\" is not a voting data node of the cluster, so no commit waits for it");
    }
    normalized += (normalized.empty() ? "" : ",") + name;
  }
  return normalized;
}

// Settings that are not set give way (cluster/raft_options.h).
Status CheckRaftTimings(const Settings& settings) {
  const auto& shortest = settings.election_timeout_ms;
  const auto& longest = settings.election_timeout_max_ms;
  const auto& heartbeat = settings.heartbeat_interval_ms;
  if (shortest && longest && *longest <= *shortest) {
    return Status::Error("22023", "election_timeout_max_ms (" + InMs(*longest) +
                                      ") must be above election_timeout_ms (" + InMs(*shortest) +
                                      ")")
        .WithHint("After ALTER SYSTEM RESET election_timeout_max_ms it is twice the latter.");
  }
  const std::optional<TimeNs> limit = shortest || !longest ? shortest : *longest - kMs;
  if (heartbeat && limit && *heartbeat > *limit / 2) {
    return Status::Error("22023", "heartbeat_interval_ms (" + InMs(*heartbeat) +
                                      ") must be at most half of the election timeout (" +
                                      InMs(*limit) + ")")
        .WithDetail("One late heartbeat would start an election.")
        .WithHint("After ALTER SYSTEM RESET heartbeat_interval_ms it follows the timeout.");
  }
  return Status::Ok();
}

// What is in force; empty if another setting decides.
std::string ValueOf(const Settings& settings, const std::string& name) {
  const std::vector<SettingText> list = settings.List();
  return std::ranges::find(list, name, &SettingText::name)->value;
}

Status CheckCombination(const Settings& before, const Settings& after) {
  // Release 0.1.0 accepted such a pair: only a change for the worse is refused.
  const bool tighter = after.heartbeat_interval > before.heartbeat_interval ||
                       after.failure_timeout < before.failure_timeout;
  if (tighter && 3 * after.heartbeat_interval > 2 * after.failure_timeout) {
    return Status::Error("22023", "heartbeat_interval (" + InMs(after.heartbeat_interval) +
                                      ") must be at most two thirds of failure_timeout (" +
                                      InMs(after.failure_timeout) + ")")
        .WithDetail("A healthy primary would count as failed between two of its reports.")
        .WithHint("Raise failure_timeout before heartbeat_interval, and lower it afterwards.");
  }
  if (after.ha_mode != Settings::HaMode::kActiveActive && after.async()) {
    const std::string mode = ValueOf(after, "pgquorum.ha_mode");
    return Status::Error("22023", "ha_mode \"" + mode + "\" needs synchronous replication")
        .WithHint("Set replication_mode to quorum, or ha_mode to active_active.");
  }
  return CheckRaftTimings(after);
}

void WarnOfAcks(const ClusterState& cluster, std::string_view key, const Settings& after,
                std::vector<std::string>& warnings) {
  const auto standbys = static_cast<int64_t>(cluster.DataMembers()) - 1;
  const bool asks_for_acks =
      after.min_acks > 0 || after.wanted_acks > 0 || !after.preferred_standbys.empty();
  if (after.async()) {
    if (asks_for_acks) {
      warnings.emplace_back("no commit waits for a standby while replication_mode is async");
    }
  } else if (key == kMinimumAcksKey && after.min_acks > 0 && after.min_acks >= standbys) {
    warnings.emplace_back(
        "commits will wait, and no failover is possible, while a data node is down");
  } else if (key == kSynchronousAcksKey && after.wanted_acks > standbys) {
    warnings.push_back("commits wait for " + std::to_string(standbys) +
                       " standbys at most, because the cluster has no more");
  } else if (after.replication_mode == Settings::ReplicationMode::kSemiSync && after.min_acks > 0) {
    warnings.emplace_back(
        "semi_sync does not commit without standbys while min_quorum_size is above 1");
  }
}

void Warn(const ClusterState& cluster, const SetSetting& entry, const Settings& after,
          std::vector<std::string>& warnings) {
  if (entry.key == kMinimumAcksKey || entry.key == kSynchronousAcksKey ||
      entry.key == kPreferredStandbysKey || entry.key == kReplicationModeKey) {
    WarnOfAcks(cluster, entry.key, after, warnings);
  } else if (entry.key == "pgquorum.election_timeout_ms" &&
             after.election_timeout_ms > after.failure_timeout) {
    const TimeNs longest = after.election_timeout_max_ms.value_or(2 * *after.election_timeout_ms);
    warnings.push_back("a failover can now take " + InMs(longest) +
                       " if the Raft leader falls silent together with the primary");
  } else if (entry.key == "pgquorum.ha_mode" && after.read_from_followers) {
    warnings.push_back(std::string("read_from_followers is set, and stays ") +
                       (*after.read_from_followers ? "on" : "off"));
  }
}

}  // namespace

Result<SettingChange> PlanSettingChange(const ClusterState& cluster, std::string_view name,
                                        std::string_view value) {
  const bool quorum_size =
      name.starts_with(kSettingPrefix) && name.substr(kSettingPrefix.size()) == kMinQuorumSize;
  const SettingInfo* setting = Settings::Find(quorum_size ? kMinimumAcksKey : name);
  if (setting == nullptr) {
    return Status::Error("42704",
                         "unrecognized configuration parameter \"" + std::string(name) + "\"");
  }
  SettingChange plan;
  plan.entry.key = setting->name;
  std::map<std::string, std::string> values = cluster.setting_values();
  values.erase(plan.entry.key);
  if (!value.empty()) {
    Result<std::string> stored = quorum_size ? AcksOfQuorumSize(cluster, name, value)
                                             : NormalizeValue(*setting, name, value);
    if (stored.ok() && setting->name == kPreferredStandbysKey) {
      stored = NormalizeStandbys(cluster, value, plan.warnings);
    }
    if (!stored.ok()) {
      return stored.status();
    }
    plan.entry.value = values[plan.entry.key] = stored.value();
  }
  const Settings after = Settings::From(values);
  if (Status fits = CheckCombination(cluster.settings(), after); !fits.ok()) {
    return fits;
  }
  if (Status fits = CheckRegionSettings(cluster, plan.entry.key, after); !fits.ok()) {
    return fits;
  }
  if (const auto copies =
          std::ranges::count_if(cluster.members(), [](const auto& m) { return m.second.data(); });
      plan.entry.key == "pgquorum.replication_factor" &&
      std::cmp_greater(after.replication_factor, copies)) {
    return BadValue(name, value)
        .WithDetail("The cluster has " + std::to_string(copies) + " data nodes.")
        .WithHint("Add nodes with \"pgquorum cluster join\" first.");
  }
  Warn(cluster, plan.entry, after, plan.warnings);
  plan.change = {plan.entry.key, ValueOf(cluster.settings(), plan.entry.key),
                 ValueOf(after, plan.entry.key)};
  plan.needs_upgraded_members =
      after.multi_region() || (setting->name == kReplicationModeKey &&
                               after.replication_mode == Settings::ReplicationMode::kSemiSync);
  return plan;
}

}  // namespace pgquorum::failover
