// From what ALTER SYSTEM was given to a Raft entry. Only the proposer runs this: the state machine
// must accept the same values in every release, so the entry holds a name and a spelling that all
// of them know.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "cluster/failover/cluster_state.h"

namespace pgquorum::failover {

inline constexpr std::size_t kMaxSettingBytes = 511;

struct SettingChange {
  SetSetting entry;
  Change change;
  std::vector<std::string> warnings;
  bool needs_upgraded_members = false;  // release 0.1.0 would refuse the entry
};

// `name` has the prefix; an empty `value` restores the default. Errors: 42704 for an unknown name,
// 0A000 for a planned value, and 22023 for one that is invalid or contradicts another setting.
Result<SettingChange> PlanSettingChange(const ClusterState& cluster, std::string_view name,
                                        std::string_view value);

}  // namespace pgquorum::failover

#include "base/pure.h"
