// Where the rules of cluster/raft_settings.h are applied.
#pragma once

namespace pgquorum::hooks {

// At the postmaster's start: warns when the configured values do not fit together.
void CheckRaftSettings();

// ALTER SYSTEM SET or RESET (`value` null) of `name`: raises when the values of the configuration
// files, with this change, would not fit together.
void CheckRaftSettingsWith(const char* name, const char* value);

}  // namespace pgquorum::hooks
