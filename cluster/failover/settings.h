// Cluster settings: one value for all nodes, kept in the Raft log (ClusterState::settings). The
// members are generated from the entries of registry/settings that have scope = "cluster".
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "cluster/failover/ids.h"

namespace pgquorum::failover {

struct SettingInfo;

// Stands for the value of a secret setting wherever people could read it.
inline constexpr char kHiddenValue[] = "********";

// One setting for people. A secret value is hidden.
struct SettingText {
  std::string name;
  std::string value;
  std::string default_value;
  std::string unit;     // ms, s, B or empty
  std::string allowed;  // in words
};

struct Settings {
#include "cluster_settings_members.inc"

  bool async() const {
    return replication_mode == ReplicationMode::kAsync;
  }

  bool multi_region() const {
    return ha_mode == HaMode::kMultiRegion;
  }

  bool sync_regions() const {
    return multi_region() && inter_region_replication == InterRegionReplication::kSync;
  }

  bool FollowersServeReads() const {
    return read_from_followers.value_or(ha_mode != HaMode::kActivePassive);
  }

  bool operator==(const Settings&) const = default;

  // By its name or an alias, with the prefix; null if there is none.
  static const SettingInfo* Find(std::string_view name);
  static const std::vector<const SettingInfo*>& All();
  // `value` for logs and views: kHiddenValue if the setting is secret and the value not empty.
  static std::string Shown(std::string_view name, std::string_view value);
  // In the order of All().
  std::vector<SettingText> List() const;

  // From cluster settings. Times are in ms and sizes in bytes, or have a unit as in "2s", "16MB".
  // Unknown names are other capabilities' and are left alone.
  static Settings From(const std::map<std::string, std::string>& values);
  // Why `value` is not allowed for `name` (22023), or ok; also ok for names that are not ours.
  static Status Validate(std::string_view name, std::string_view value);
};

}  // namespace pgquorum::failover

#include "base/pure.h"
