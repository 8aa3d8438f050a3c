#include "backup/retention.h"

#include <algorithm>
#include <set>

#include "base/pure.h"

namespace pgquorum::backup {
namespace {

using Labels = std::set<std::string>;

int64_t DayOf(const BackupSet& backup) {
  return backup.started_us / kDayUs;
}

// Weeks begin on Monday, and day 0 was a Thursday.
int64_t WeekOf(const BackupSet& backup) {
  return (DayOf(backup) + 3) / 7;
}

// pgBackRest labels a full backup with its time, YYYYMMDD-HHMMSS, and runs in UTC.
std::string MonthOf(const BackupSet& full) {
  return full.label.substr(0, 6);
}

std::string YearOf(const BackupSet& full) {
  return full.label.substr(0, 4);
}

template <typename Period>
void KeepNewestOfEach(const std::vector<BackupSet>& backups, Period (*period_of)(const BackupSet&),
                      uint32_t count, bool full_only, Labels& kept) {
  std::set<Period> seen;
  for (auto backup = backups.rbegin(); backup != backups.rend() && seen.size() < count; ++backup) {
    if (backup->restorable() && (!full_only || backup->kind == BackupKind::kFull) &&
        seen.insert(period_of(*backup)).second) {
      kept.insert(backup->label);
    }
  }
}

// The newest backup that ends before both the window and the pinned point, or else the oldest.
std::size_t OldestWithWal(const std::vector<BackupSet>& backups, const RetentionPolicy& policy,
                          int64_t window_start_us) {
  std::size_t oldest = backups.size();
  for (std::size_t i = 0; i < backups.size(); ++i) {
    const bool early = backups[i].finished_us <= window_start_us &&
                       (!policy.pinned || backups[i].stop < policy.pinned);
    if (backups[i].restorable() && (early || oldest == backups.size())) {
      oldest = i;
    }
  }
  return oldest;
}

}  // namespace

Expiry PlanExpiry(const std::vector<BackupSet>& backups, const RetentionPolicy& policy,
                  int64_t now_us) {
  const int64_t window_start_us = now_us - policy.pitr_window_us;
  const std::size_t oldest_with_wal = OldestWithWal(backups, policy, window_start_us);
  if (oldest_with_wal == backups.size()) {
    return {{}, backups.size()};
  }
  Labels kept = {backups[oldest_with_wal].label};
  KeepNewestOfEach(backups, DayOf, std::max(policy.daily, 1U), false, kept);
  KeepNewestOfEach(backups, WeekOf, policy.weekly, true, kept);
  KeepNewestOfEach(backups, MonthOf, policy.monthly, true, kept);
  KeepNewestOfEach(backups, YearOf, policy.yearly, true, kept);
  Expiry expiry;
  bool verified_kept = false;
  for (std::size_t i = backups.size(); i-- > 0;) {
    const BackupSet& backup = backups[i];
    const bool verified = backup.restorable() && backup.verified_us != 0;
    const bool after_gap =
        i > oldest_with_wal && backup.restorable() && backups[i - 1].wal_end != backup.wal_end;
    if (kept.contains(backup.label) || backup.finished_us > window_start_us || after_gap ||
        (verified && !verified_kept)) {
      verified_kept = verified_kept || verified;
      kept.insert(backup.parent);
      expiry.with_wal += i >= oldest_with_wal ? 1 : 0;
    } else {
      expiry.labels.push_back(backup.label);
    }
  }
  return expiry;
}

}  // namespace pgquorum::backup
