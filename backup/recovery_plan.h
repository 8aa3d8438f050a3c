// From a recovery target to the backup, the WAL and the record at which recovery stops.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "backup/catalog.h"
#include "backup/wal_events.h"

namespace pgquorum::backup {

struct Target {
  enum class Kind : uint8_t { kLatest, kTime, kLsn, kXid, kBeforeXid, kName, kBackup };
  Kind kind = Kind::kLatest;
  // A name, a label, or a time as the user wrote it. The caller has PostgreSQL read `time_us` from
  // it.
  std::string text;
  int64_t time_us = 0;
  Lsn lsn;
  uint32_t xid = 0;
  std::string base;  // the label of the backup to start from; empty: the newest that serves
};

// latest, time:..., lsn:... or scn:..., xid:..., before-xid:..., name:..., backup:...; 22023.
Result<Target> ParseTarget(std::string_view text);

// PostgreSQL gets only an LSN. Given a name or a time, it may find another record than the plan
// has.
struct StopPoint {
  static StopPoint After(Lsn record) { return {record, true, record}; }
  static StopPoint Before(Lsn lsn, Lsn later_record) { return {lsn, false, later_record}; }

  Lsn lsn;
  bool inclusive = true;  // the record at `lsn` is replayed
  Lsn limit;              // a record begins here, so recovery stops no later
};

struct RecoveryPlan {
  BackupSet backup;
  std::vector<std::string> wal_files;  // the only files that recovery may get
  StopPoint stop;
  Timeline timeline;
  std::string description;  // of the point that is reached
  Lsn fusion_cut = {};      // zero: the backup has no fusion tables
  // If the target is a time: every later time before this one gives the same rows. Zero: unknown.
  int64_t unchanged_until_us = 0;

  // recovery_target_lsn and its like.
  std::map<std::string, std::string> Settings() const;
  // XX000 unless the server's log shows that its recovery ended at `stop`.
  Status CheckStop(std::string_view log) const;
};

// The events whose records begin in the segments from `from` up to `until`, and end by `end`.
using WalReader = std::function<Result<std::vector<WalEvent>>(Lsn from, Lsn until, Lsn end)>;

// Calls `visit` with the events of a few segments at a time, the newest first, until it returns
// false. An event comes once.
Status ScanBackwards(const Catalog& catalog, const WalReader& read, Lsn from, Lsn end,
                     const std::function<bool(const WalEvent&)>& visit);

// The same, the oldest first.
Status ScanForwards(const Catalog& catalog, const WalReader& read, Lsn from, Lsn end,
                    const std::function<bool(const WalEvent&)>& visit);

// 22023 for a target that no backup reaches.
Result<RecoveryPlan> PlanRecovery(const Catalog& catalog, const Target& target,
                                  const WalReader& read);

}  // namespace pgquorum::backup

#include "base/pure.h"
