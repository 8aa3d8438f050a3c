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
  const failover::SettingInfo* info = nullptr;
  std::string source;  // "cluster", "default" or the setting that decides
};

// In the order of failover::ListedSettings(), with what their fallbacks give where they are not
// set.
std::vector<SettingInEffect> SettingsInEffect(const failover::ClusterState& cluster);

// Whether Raft runs with this node's timings in place of the cluster's (RaftTuner).
void NoteOwnTimings(bool in_use);

// Puts the settings in effect into shared memory for SHOW. Cheap while the cluster's state is the
// same.
void PublishSettings(const NodeState& state);

}  // namespace pgquorum::consensus
