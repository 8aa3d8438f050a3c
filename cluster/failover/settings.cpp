#include "cluster/failover/settings.h"

#include "cluster/failover/setting_table.h"

namespace pgquorum::failover {
namespace {

// Sorted by name.
const SettingTable<Settings>& Definitions() {
  // Never destroyed, or each backend would free the postmaster's copy when it exits.
  static const auto* const kTable = new SettingTable<Settings>{
#include "cluster_settings_table.inc"
  };
  return *kTable;
}

Status Invalid(std::string_view name, std::string_view value, const std::string& allowed) {
  return Status::Error("22023", "invalid value for \"" + std::string(name) + "\": \"" +
                                    std::string(value) + "\"")
      .WithDetail("allowed: " + allowed);
}

}  // namespace

Settings Settings::From(const std::map<std::string, std::string>& values) {
  Settings settings;
  for (const auto& [name, value] : values) {
    // A value that an older version accepted and this one does not keeps the default.
    if (const auto* setting = FindSetting(Definitions(), name)) {
      setting->set(settings, value);
    }
  }
  // Semi-synchronous mode is quorum mode with other defaults.
  if (settings.replication_mode == ReplicationMode::kSemiSync) {
    settings.wanted_acks = std::max(settings.wanted_acks, 1U);
    settings.min_acks = std::max(settings.min_acks, 0);
  }
  // Also with two data nodes, which otherwise go on alone.
  if (settings.sync_regions() && settings.min_acks < 0) {
    settings.min_acks = 1;
  }
  return settings;
}

Status Settings::Validate(std::string_view name, std::string_view value) {
  const auto* setting = FindSetting(Definitions(), name);
  Settings scratch;
  if (setting != nullptr && !setting->set(scratch, value)) {
    return Invalid(name, value, setting->allowed);
  }
  return Status::Ok();
}

const SettingInfo* Settings::Find(std::string_view name) {
  return FindSetting(Definitions(), name);
}

const std::vector<const SettingInfo*>& Settings::All() {
  static const std::vector<const SettingInfo*> kAll = [] {
    std::vector<const SettingInfo*> all;
    for (const SettingInfo& setting : Definitions()) {
      all.push_back(&setting);
    }
    return all;
  }();
  return kAll;
}

std::string Settings::Shown(std::string_view name, std::string_view value) {
  const SettingInfo* setting = Find(name);
  return std::string(setting != nullptr && setting->secret && !value.empty() ? kHiddenValue
                                                                             : value);
}

std::vector<SettingText> Settings::List() const {
  const Settings defaults;
  std::vector<SettingText> list;
  for (const auto& setting : Definitions()) {
    list.push_back({std::string(setting.name), Shown(setting.name, setting.get(*this)),
                    setting.get(defaults), std::string(setting.unit), setting.allowed});
  }
  return list;
}

}  // namespace pgquorum::failover

#include "base/pure.h"
