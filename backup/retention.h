// Which backups and which WAL a repository keeps.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "backup/catalog.h"

namespace pgquorum::backup {

inline constexpr int64_t kSecondUs = 1'000'000;
inline constexpr int64_t kDayUs = 86'400 * kSecondUs;

// The counts are of calendar periods, in UTC, that have a backup.
struct RetentionPolicy {
  uint32_t daily = 0;   // the newest backup of each
  uint32_t weekly = 0;  // from here on, the newest full backup of each
  uint32_t monthly = 0;
  uint32_t yearly = 0;
  int64_t pitr_window_us = 0;
  Lsn pinned;  // the oldest pinned restore point; zero: none
};

struct Expiry {
  std::vector<std::string> labels;  // children before their parents
  // So many of the remaining backups, from the newest back, keep all WAL that follows them. The
  // others keep what they need to become consistent.
  std::size_t with_wal = 0;
};

// Expires nothing while no backup can be restored.
Expiry PlanExpiry(const std::vector<BackupSet>& backups, const RetentionPolicy& policy,
                  int64_t now_us);

}  // namespace pgquorum::backup

#include "base/pure.h"
