// Marks pgBackRest's session when a backup includes fusion tables
// (extension/backup/backup_calls.h).
#pragma once

namespace pgquorum::backup {

inline constexpr char kFusionSessionSetting[] = "pgquorum_backup.fusion";

}  // namespace pgquorum::backup
