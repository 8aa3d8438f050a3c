// What the primary decides about backups: one write to the cluster state at a time
// (docs/design/0049-backup.md).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "backup/records.h"

namespace pgquorum::backup {

inline constexpr std::size_t kMaxPendingJobs = 16;
inline constexpr std::size_t kMaxEndedJobs = 50;
inline constexpr std::size_t kMaxListedBackups = 1000;
inline constexpr std::size_t kMaxRestorePoints = 256;
inline constexpr uint32_t kMaxAttempts = 5;
// Before the schedule tries again. It doubles with each failure; a cancel gets the longest.
inline constexpr int64_t kFirstRetryDelayUs = 15 * kSecondUs;
inline constexpr int64_t kLongestRetryDelayUs = 3600 * kSecondUs;

// Intervals of zero are never due. The others are counted from `time_of_day_us` on a Sunday, UTC.
struct Schedule {
  int64_t full_us = 0;
  int64_t differential_us = 0;
  int64_t incremental_us = 0;
  int64_t time_of_day_us = 0;
  std::optional<JobKind> verification;  // of each full backup
  int64_t drill_us = 0;                 // from one test restore to the next, at most
};

// A node's latest attempt to use a repository.
struct CheckResult {
  uint64_t repository = 0;
  std::string error;
};

// A data node that answers.
struct Runner {
  failover::NodeId id;
  failover::BootId boot;
  std::string name;
  bool primary = false;
  CheckResult current;
  CheckResult candidate;        // of the RepositoryChange
  bool backup_standby = false;  // a standby whose files can be copied now
};

struct SchedulerFacts {
  int64_t now_us = 0;
  Schedule schedule;
  std::vector<Runner> runners;
  bool archives_anyway = false;  // the primary's archive_mode is not off
};

std::optional<failover::PutRecord> NextWrite(const failover::RecordStore& records,
                                             const SchedulerFacts& facts);

// The next write of the node whose `job` has ended with `report`: the backups, then the job.
// If it `falls_back`, a failed job is queued again.
failover::PutRecord NextResultWrite(const failover::RecordStore& records, Job job,
                                    const WorkReport& report, int64_t now_us,
                                    bool falls_back = false);

// Why a node or the archiver cannot use the repository; empty if all can.
std::string FindAccessProblem(const BackupState& state, const std::vector<Runner>& runners);

// Why the cluster's backups are not in order; empty if they are, or if the first is under way.
std::string FindProblem(const BackupState& state, const std::vector<Runner>& runners);

}  // namespace pgquorum::backup

#include "base/pure.h"
