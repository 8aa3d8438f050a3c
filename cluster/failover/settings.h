// Cluster settings: one value for all nodes, kept in the Raft log (ClusterState::settings). The
// members are generated from the entries of registry/settings that have scope = "cluster".
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "cluster/failover/ids.h"

namespace pgquorum::failover {

// One setting for people.
struct SettingText {
  std::string name;
  std::string value;
  std::string default_value;
  std::string unit;     // ms, B or empty
  std::string allowed;  // in words
};

struct Settings {
#include "cluster_settings_members.inc"

  bool async() const {
    return replication_mode == ReplicationMode::kAsync;
  }

  bool operator==(const Settings&) const = default;

  static bool IsKnown(std::string_view name);
  // Resolves an alias; returns any other name unchanged.
  static std::string CanonicalName(std::string_view name);
  // All of them, by name.
  std::vector<SettingText> List() const;

  // From cluster settings. Times are in ms and sizes in bytes, or have a unit as in "2s", "16MB".
  // Unknown names are other capabilities' and are left alone.
  static Settings From(const std::map<std::string, std::string>& values);
  // Why `value` is not allowed for `name` (22023), or ok; also ok for names that are not ours.
  static Status Validate(std::string_view name, std::string_view value);
};

}  // namespace pgquorum::failover

#include "base/pure.h"
