#include "bgworkers/consensus/setting_values.h"

#include <array>
#include <cstdlib>
#include <memory>
#include <utility>

#include "bgworkers/consensus/cluster_facts.h"
#include "cluster/failover/setting_names.h"
#include "cluster/raft_options.h"

#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "pgcommon/settings_memory.h"

namespace pgquorum::consensus {
namespace {

using failover::kSettingPrefix;

// In the setting's own unit. The variables are the other library's; by name they are everybody's.
int OwnNumber(const char* setting) {
  return static_cast<int>(std::strtol(SettingInForce(setting).c_str(), nullptr, 10));
}

bool g_own_timings = false;
uint64_t g_published_index = 0;

raft_settings::Values RaftValues(const failover::Settings& settings) {
  raft_settings::Values values = RaftSettingsInForce(OwnRaftSettings(), settings);
  if (g_own_timings) {
    for (const raft_settings::Timing& timing : raft_settings::kTimings) {
      values.*timing.field = OwnRaftSettings().*timing.field;
    }
  }
  return values;
}

SettingInEffect MinQuorumSize(const failover::ClusterState& cluster) {
  const auto nodes = static_cast<uint32_t>(cluster.DataMembers());
  const bool is_set = cluster.setting_values().contains("pgquorum.minimum_acks");
  SettingInEffect size;
  size.info = failover::ListedSettings().back();
  size.name = size.info->name;
  size.value = std::to_string(cluster.MinAcks() + 1);
  size.allowed = "1 to " + std::to_string(nodes);
  size.source = is_set ? "cluster" : "default";
  return size;
}

// In the largest unit that keeps the number whole, as PostgreSQL shows its own.
std::string WithLargestUnit(const std::string& value, std::string_view unit) {
  using Step = std::pair<std::string_view, int64_t>;  // a unit, and how many make the next
  static constexpr std::array<Step, 10> kSteps = {{{"ms", 1000},
                                                   {"s", 60},
                                                   {"min", 60},
                                                   {"h", 24},
                                                   {"d", 0},
                                                   {"B", 1024},
                                                   {"kB", 1024},
                                                   {"MB", 1024},
                                                   {"GB", 1024},
                                                   {"TB", 0}}};
  const auto* step = std::ranges::find(kSteps, unit, &Step::first);
  int64_t number = std::strtoll(value.c_str(), nullptr, 10);
  if (step == kSteps.end() || number <= 0) {
    return value;
  }
  for (; step->second != 0 && number % step->second == 0; ++step) {
    number /= step->second;
  }
  return std::to_string(number).append(step->first);
}

// What SHOW gives for one of the setting's names.
std::string ShownAs(std::string_view name, const SettingInEffect& setting) {
  if (name == "pgquorum.failover_mode") {
    return setting.value == "on" ? "automatic" : "manual";
  }
  if (name == "pgquorum.connection_load_balancing") {
    return setting.value == "all_instances" ? "on" : "off";
  }
  return failover::NameHasUnit(name) ? setting.value : WithLargestUnit(setting.value, setting.unit);
}

class ShownSettingsWriter {
 public:
  // An entry that does not fit is left out.
  void Add(std::string_view name, std::string_view value) {
    if (text_.size() + name.size() + value.size() + 2 < sizeof(shared::ShownSettings)) {
      text_.append(name).append(1, '\0').append(value).append(1, '\0');
    }
  }
  const std::string& text() const { return text_; }

 private:
  std::string text_;
};

}  // namespace

const raft_settings::Values& OwnRaftSettings() {
  static const raft_settings::Values kValues = [] {
    raft_settings::Values values;
    for (const raft_settings::Timing& timing : raft_settings::kTimings) {
      values.*timing.field = OwnNumber(timing.name);
    }
    values.max_entries_per_append = OwnNumber("pgquorum.max_entries_per_append");
    values.snapshot_interval_s = OwnNumber("pgquorum.snapshot_interval");
    values.snapshot_entries = OwnNumber("pgquorum.snapshot_entries");
    values.log_retention = OwnNumber("pgquorum.log_retention");
    return raft_settings::Fitted(values);
  }();
  return kValues;
}

std::vector<SettingInEffect> SettingsInEffect(const failover::ClusterState& cluster) {
  std::vector<SettingInEffect> settings;
  for (failover::SettingText& text :
       WithFallbacks(cluster.settings(), RaftValues(cluster.settings())).List()) {
    const failover::SettingInfo* info = failover::Settings::All()[settings.size()];
    std::string source(info->fallback.empty() ? "default" : info->fallback);
    if (cluster.setting_values().contains(text.name)) {
      source = "cluster";
    } else if (info->fallback.empty() && text.value != text.default_value) {
      // Both modes have other defaults.
      source = cluster.settings().replication_mode == failover::Settings::ReplicationMode::kSemiSync
                   ? "pgquorum.replication_mode"
                   : "pgquorum.inter_region_replication";
    }
    settings.push_back({std::move(text), info, std::move(source)});
  }
  settings.push_back(MinQuorumSize(cluster));
  return settings;
}

void NoteOwnTimings(bool in_use) {
  if (std::exchange(g_own_timings, in_use) != in_use) {
    g_published_index = 0;
  }
}

void PublishSettings(const NodeState& state) {
  if (std::exchange(g_published_index, state.cluster.applied_index()) ==
      state.cluster.applied_index()) {
    return;
  }
  ShownSettingsWriter shown;
  shared::SettingNumbers numbers = {};
  std::size_t count = 0;
  for (const SettingInEffect& setting : SettingsInEffect(state.cluster)) {
    PGQUORUM_CHECK(count < numbers.size());
    numbers[count++] = setting.info->NumberOf(setting.value);
    shown.Add(setting.name.substr(kSettingPrefix.size()), ShownAs(setting.name, setting));
    for (const std::string_view alias : setting.info->aliases) {
      shown.Add(alias.substr(kSettingPrefix.size()), ShownAs(alias, setting));
    }
  }
  for (const failover::SettingName& name : failover::SettingNames()) {
    if (name.kind == failover::SettingName::Kind::kAlwaysOn) {
      shown.Add(name.name, "on");
    }
  }
  for (const auto& [name, value] : ClusterFacts(state.cluster, state.self)) {
    shown.Add(name, value);
  }
  const auto padded = std::make_unique<shared::ShownSettings>();
  shown.text().copy(padded->data(), padded->size());
  shmem::SettingsMemory().shown.Publish(*padded);
  shmem::SettingsMemory().numbers.Publish(numbers);
}

}  // namespace pgquorum::consensus
