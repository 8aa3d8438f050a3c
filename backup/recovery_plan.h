// From a recovery target to the backup, the WAL and the settings that reach it exactly.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "backup/catalog.h"
#include "backup/wal_dump.h"

namespace pgquorum::backup {

struct Target {
  enum class Kind : uint8_t { kLatest, kTime, kLsn, kXid, kBeforeXid, kName, kBackup };
  Kind kind = Kind::kLatest;
  // A name or a label. A time is as the user wrote it, until the caller has PostgreSQL read it:
  // then it is in the form of WalEvent::time, and `time_us` is set.
  std::string text;
  int64_t time_us = 0;
  Lsn lsn;
  uint32_t xid = 0;
  std::string base;  // the label of the backup to start from; empty: the newest that serves
};

// latest, time:..., lsn:... or scn:..., xid:..., before-xid:..., name:..., backup:...; 22023.
Result<Target> ParseTarget(std::string_view text);

struct RecoveryPlan {
  BackupSet backup;
  // The only files that recovery may get. One of them that cannot be read is an error, never the
  // end of the WAL.
  std::vector<std::string> wal_files;
  std::map<std::string, std::string> settings;  // recovery_target and its like
  std::string description;                      // of the point that is reached
  Lsn fusion_cut = {};                          // zero: the backup has no fusion tables
};

// The events whose records begin in these segments and end no later than in the last.
using WalReader = std::function<Result<std::vector<WalEvent>>(Lsn from, Lsn end)>;

// Calls `visit` with the events of a few segments at a time, the newest first, until it returns
// false. An event comes once.
Status ScanBackwards(const Catalog& catalog, const WalReader& read, Lsn from, Lsn end,
                     const std::function<bool(const WalEvent&)>& visit);

// 22023 for a target that no backup reaches.
Result<RecoveryPlan> PlanRecovery(const Catalog& catalog, const Target& target,
                                  const WalReader& read);

}  // namespace pgquorum::backup

#include "base/pure.h"
