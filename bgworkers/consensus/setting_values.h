// The settings that are in force on this node, for SHOW and for system.settings.
#pragma once

#include <string>
#include <vector>

#include "bgworkers/consensus/registry.h"
#include "cluster/failover/setting_table.h"
#include "cluster/raft_settings.h"

namespace pgquorum::consensus {

// From this node's configuration; they change only with a restart.
const raft_settings::Values& OwnRaftSettings();

struct SettingInEffect : failover::SettingText {
  const failover::SettingInfo* info = nullptr;  // null for min_quorum_size
  std::string source;                           // "cluster", "default" or the setting that decides
};

// The cluster's settings, with what their fallbacks give where they are not set.
std::vector<SettingInEffect> SettingsInEffect(const failover::ClusterState& cluster);

// Puts them into shared memory for SHOW. Cheap while the cluster's state is the same.
void PublishSettings(const NodeState& state);

}  // namespace pgquorum::consensus
