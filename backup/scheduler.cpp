#include "backup/scheduler.h"

#include <algorithm>

#include "base/pure.h"

namespace pgquorum::backup {
namespace {

using failover::PutRecord;
using failover::RecordStore;
using Write = std::optional<PutRecord>;

constexpr std::size_t kMaxRefusalBytes = 480;
constexpr char kRepositoryChanged[] = "the repository was changed";
constexpr int64_t kFirstSundayUs = 3 * kDayUs;

Write RemoveAny(const RecordStore& records, const char* space) {
  const RecordStore::Space& all = records.InSpace(space);
  return all.empty() ? Write() : Replace(records, space, all.begin()->first, "");
}

Job Ended(Job job, JobState state, const std::string& error, int64_t now_us) {
  job.state = state;
  job.error = error.substr(0, Job::kMaxErrorBytes);
  job.finished_us = now_us;
  return job;
}

// Ended jobs of earlier repositories do not count.
template <typename Predicate>
const Job* NewestJob(const BackupState& state, Predicate matches) {
  for (auto job = state.jobs.rbegin(); job != state.jobs.rend(); ++job) {
    if (matches(job->second) &&
        (job->second.pending() ||
         (state.repository && job->second.repository == state.repository->id))) {
      return &job->second;
    }
  }
  return nullptr;
}

// A check of files cannot see pages, and a test restore reads only its own backup.
bool Mends(const Job& later, const Job& failed) {
  return later.state == JobState::kSucceeded &&
         (failed.takes_backup() ? later.takes_backup()
                                : later.kind == failed.kind && later.backup >= failed.backup);
}

// A repository gets a new id when it moves. Only the first listing tells whether it is another one.
bool ConcernsRepository(const BackupState& state, const Job& job) {
  return (state.repository && job.repository == state.repository->id) ||
         (!job.takes_backup() &&
          (state.backups.empty() ||
           std::ranges::count(state.backups, job.backup, &BackupSet::label) > 0));
}

// The newest failed job of the same sort as `kind` that no later one has mended.
const Job* OpenFailure(const BackupState& state, JobKind kind) {
  for (auto entry = state.jobs.rbegin(); entry != state.jobs.rend(); ++entry) {
    const Job& job = entry->second;
    const auto mends = [&](const auto& later) { return Mends(later.second, job); };
    if (job.state == JobState::kFailed &&
        (job.takes_backup() ? JobKind::kFull : job.kind) == kind &&
        ConcernsRepository(state, job) && std::none_of(state.jobs.rbegin(), entry, mends)) {
      return &job;
    }
  }
  return nullptr;
}

std::vector<const Job*> OpenFailures(const BackupState& state) {
  std::vector<const Job*> failures = {OpenFailure(state, JobKind::kFull),
                                      OpenFailure(state, JobKind::kTestRestore),
                                      OpenFailure(state, JobKind::kChecksums)};
  std::erase(failures, nullptr);
  return failures;
}

bool IsLost(const BackupState& state, const RestorePoint& point) {
  return state.CanRecoverLatest() &&
         std::ranges::none_of(state.backups, [&](const BackupSet& backup) {
           return backup.stop <= point.lsn && (backup.wal_open || point.lsn <= backup.wal_end);
         });
}

// ---- a change of repository --------------------------------------------------------------------

// Restore points stay: the next repository may be this one, moved, and its expiry must know the
// pins. A scheduled one would make a sharded system ok, although no new backup reaches it.
Write ForgetRepository(const RecordStore& records, const BackupState& state, int64_t now_us) {
  if (const Job* job = NewestJob(state, [](const Job& one) { return one.pending(); })) {
    return StoreJob(records, Ended(*job, JobState::kCancelled, kRepositoryChanged, now_us));
  }
  if (Write write = RemoveAny(records, kSetSpace)) {
    return write;
  }
  for (const auto& [name, point] : state.points) {
    if (IsScheduledPoint(name, point)) {
      return Replace(records, kPointSpace, name, "");
    }
  }
  return std::nullopt;
}

// A position that stands still would later be taken for a gap.
Write EndBackups(const RecordStore& records, const BackupState& state,
                 const SchedulerFacts& facts) {
  if (state.repository) {
    return Replace(records, kConfigSpace, kRepositoryKey, "");
  }
  Write write = ForgetRepository(records, state, facts.now_us);
  for (const auto& [name, point] : state.points) {
    write = write || point.pinned ? write : Replace(records, kPointSpace, name, "");
  }
  if (!write && !facts.archives_anyway) {
    write = RemoveAny(records, archive::kRecordSpace);
  }
  return write ? write : Replace(records, kConfigSpace, kChangeKey, "");
}

// Nullopt while a node has not answered; empty if all can use it.
std::optional<std::string> Objection(const Repository& candidate, const SchedulerFacts& facts) {
  bool complete = true;
  for (const Runner& runner : facts.runners) {
    const bool answered = runner.candidate.repository == candidate.id;
    if (answered && !runner.candidate.error.empty()) {
      return ("node " + runner.name + ": " + runner.candidate.error).substr(0, kMaxRefusalBytes);
    }
    complete = complete && answered;
  }
  return complete ? std::optional(std::string()) : std::nullopt;
}

Write DecideChange(const RecordStore& records, const BackupState& state, RepositoryChange change,
                   const SchedulerFacts& facts) {
  if (change.repository.location.empty()) {
    return EndBackups(records, state, facts);
  }
  if (change.repository == state.repository) {
    return Replace(records, kConfigSpace, kChangeKey, "");
  }
  const std::optional<std::string> objection = Objection(change.repository, facts);
  if (!objection) {
    return std::nullopt;
  }
  if (!objection->empty()) {
    // Two long locations leave little of a record.
    change.refusal = objection->substr(0, failover::kMaxTextLength - Encode(change).size());
    return Replace(records, kConfigSpace, kChangeKey, Encode(change));
  }
  const Write write = ForgetRepository(records, state, facts.now_us);
  return write ? write : Replace(records, kConfigSpace, kRepositoryKey, Encode(change.repository));
}

// ---- jobs --------------------------------------------------------------------------------------

Write WatchRunning(const RecordStore& records, Job job, const SchedulerFacts& facts) {
  if (std::ranges::any_of(facts.runners, [&](const Runner& runner) {
        return runner.id == job.node && runner.boot == job.boot &&
               (runner.primary || runner.backup_standby || !job.takes_backup());
      })) {
    return std::nullopt;
  }
  job.state = JobState::kQueued;
  return StoreJob(records, job.attempts < kMaxAttempts
                               ? job
                               : Ended(job, JobState::kFailed, "its node failed in every attempt",
                                       facts.now_us));
}

// A standby spares the primary all verifications, and the first attempt at a backup. A primary that
// cannot use the repository gets the job all the same, which then fails with the reason.
Write Assign(const RecordStore& records, Job job, const SchedulerFacts& facts) {
  const Runner* chosen = nullptr;
  for (const Runner& runner : facts.runners) {
    const bool able = runner.current.repository == job.repository;
    const bool spares = !job.takes_backup() || (runner.backup_standby && job.attempts == 0);
    if (runner.primary ? able && chosen == nullptr
                       : able && runner.current.error.empty() && spares) {
      chosen = &runner;
    }
  }
  if (chosen == nullptr) {
    return std::nullopt;
  }
  job.state = JobState::kRunning;
  job.node = chosen->id;
  job.boot = chosen->boot;
  job.started_us = facts.now_us;
  ++job.attempts;
  return StoreJob(records, job);
}

// A backup of a larger kind also counts. However many times were missed, one backup follows.
bool IsDue(BackupKind kind, int64_t interval_us, const BackupState& state,
           const SchedulerFacts& facts) {
  if (interval_us == 0) {
    return false;
  }
  const int64_t due_us =
      facts.now_us - (facts.now_us - kFirstSundayUs - facts.schedule.time_of_day_us) % interval_us;
  return std::ranges::none_of(state.backups, [&](const BackupSet& backup) {
    // pgBackRest gives whole seconds.
    return backup.restorable() && backup.kind <= kind && backup.started_us + kSecondUs > due_us;
  });
}

// Zero if the last backup has succeeded.
int64_t RetryTime(const BackupState& state) {
  const Job* last = NewestJob(state, [](const Job& job) { return job.takes_backup(); });
  if (last == nullptr || last->state == JobState::kSucceeded) {
    return 0;
  }
  int64_t delay_us = 0;
  for (const auto& [id, job] : state.jobs) {
    if (job.takes_backup() && job.repository == last->repository) {
      delay_us = job.state == JobState::kSucceeded
                     ? 0
                     : std::clamp(delay_us * 2, kFirstRetryDelayUs, kLongestRetryDelayUs);
    }
  }
  return last->finished_us +
         (last->state == JobState::kCancelled ? kLongestRetryDelayUs : delay_us);
}

std::optional<JobKind> DueBackup(const BackupState& state, const SchedulerFacts& facts) {
  // WAL that is not being archived would leave the backup useless.
  if (facts.now_us < RetryTime(state) || !state.progress || !state.progress->problem.empty()) {
    return std::nullopt;
  }
  const Schedule& schedule = facts.schedule;
  if (state.backups.empty() || IsDue(BackupKind::kFull, schedule.full_us, state, facts)) {
    return JobKind::kFull;
  }
  if (IsDue(BackupKind::kDifferential, schedule.differential_us, state, facts)) {
    return JobKind::kDifferential;
  }
  if (!state.CanRecoverLatest() ||
      IsDue(BackupKind::kIncremental, schedule.incremental_us, state, facts)) {
    return JobKind::kIncremental;
  }
  return std::nullopt;
}

// A drill begins a tenth of its interval early, to end in time. After another it is tried again.
bool IsDrillDue(const BackupState& state, const SchedulerFacts& facts) {
  const int64_t interval_us = facts.schedule.drill_us;
  const int64_t margin_us = interval_us / 10;
  const Job* last =
      NewestJob(state, [](const Job& job) { return job.kind == JobKind::kTestRestore; });
  if (interval_us == 0 || state.jobs.empty() || !state.CanRecoverLatest()) {
    return false;
  }
  if (last != nullptr && last->state != JobState::kSucceeded) {
    return facts.now_us >= last->finished_us + margin_us;
  }
  const int64_t since_us =
      last != nullptr ? last->finished_us : state.jobs.begin()->second.queued_us;
  return facts.now_us >= since_us + interval_us - margin_us;
}

Write QueueDueJob(const RecordStore& records, const BackupState& state,
                  const SchedulerFacts& facts) {
  const Job* last = NewestJob(state, [](const Job& job) {
    return job.kind == JobKind::kFull && job.state == JobState::kSucceeded;
  });
  const auto verifies_it = [last](const Job& job) {
    return !job.takes_backup() && job.backup == last->backup;
  };
  if (last != nullptr && facts.schedule.verification && NewestJob(state, verifies_it) == nullptr &&
      records.Find(kSetSpace, last->backup) != nullptr) {
    Job job = state.NewJob(*facts.schedule.verification, "", facts.now_us);
    job.backup = last->backup;
    return StoreJob(records, job);
  }
  if (const std::optional<JobKind> kind = DueBackup(state, facts)) {
    return StoreJob(records, state.NewJob(*kind, "", facts.now_us));
  }
  if (!IsDrillDue(state, facts)) {
    return std::nullopt;
  }
  Job drill = state.NewJob(JobKind::kTestRestore, "", facts.now_us);
  drill.backup =
      std::ranges::find_if(state.backups.rbegin(), state.backups.rend(), &BackupSet::wal_open)
          ->label;
  return StoreJob(records, drill);
}

Write StepJobs(const RecordStore& records, const BackupState& state, uint64_t repository,
               const SchedulerFacts& facts) {
  for (const auto& [id, job] : state.jobs) {
    if (job.state == JobState::kRunning) {
      return WatchRunning(records, job, facts);
    }
  }
  for (const auto& [id, job] : state.jobs) {
    if (job.state == JobState::kQueued) {
      return job.repository == repository
                 ? Assign(records, job, facts)
                 : StoreJob(records,
                            Ended(job, JobState::kCancelled, kRepositoryChanged, facts.now_us));
    }
  }
  return QueueDueJob(records, state, facts);
}

Write Prune(const RecordStore& records, const BackupState& state) {
  // The next drill is counted from the last test restore, or else from the first job.
  const Job* tested = state.LastTestRestore();
  const std::vector<const Job*> failures = OpenFailures(state);
  const auto oldest = std::ranges::find_if(state.jobs, [&](const auto& job) {
    // A failure must not outlast the job that has mended it.
    const bool counted_from =
        job.second.state != JobState::kFailed &&
        job.first == (tested != nullptr ? tested->id : state.jobs.begin()->first);
    return !counted_from && std::ranges::count(failures, &job.second) == 0;
  });
  if (state.jobs.size() > kMaxEndedJobs && !oldest->second.pending()) {
    return Replace(records, kJobSpace, std::to_string(oldest->first), "");
  }
  for (const auto& [name, point] : state.points) {
    if (!point.pinned && IsLost(state, point)) {
      return Replace(records, kPointSpace, name, "");
    }
  }
  // A backup after the last gap is what its acknowledgement asks for.
  if (state.progress && state.CanRecoverLatest() &&
      state.progress->gap_serial > archive::ReadAcknowledgedGap(records)) {
    return Replace(records, archive::kRecordSpace, archive::kAcknowledgedKey,
                   std::to_string(state.progress->gap_serial));
  }
  return std::nullopt;
}

}  // namespace

Write NextWrite(const RecordStore& records, const SchedulerFacts& facts) {
  const BackupState state(records);
  if (state.change && state.change->refusal.empty()) {
    if (Write write = DecideChange(records, state, *state.change, facts)) {
      return write;
    }
  }
  if (!state.repository) {
    return std::nullopt;
  }
  const Write write = Prune(records, state);
  return write ? write : StepJobs(records, state, state.repository->id, facts);
}

PutRecord NextResultWrite(const RecordStore& records, Job job, const WorkReport& report,
                          int64_t now_us, bool falls_back) {
  if (falls_back && !report.error.empty()) {
    job.state = JobState::kQueued;
    return StoreJob(records, job);
  }
  if (report.listed) {
    std::map<std::string, std::string> wanted;
    for (auto backup = report.backups.rbegin();
         backup != report.backups.rend() && wanted.size() < kMaxListedBackups; ++backup) {
      BackupSet stored = *backup;
      // FollowArchive() finds an open end, so it need not be rewritten after every job.
      stored.wal_end = stored.wal_open ? stored.stop : stored.wal_end;
      wanted[stored.label] = Encode(stored);
    }
    for (const auto& [label, record] : records.InSpace(kSetSpace)) {
      wanted.emplace(label, "");
    }
    for (const auto& [label, value] : wanted) {
      const failover::Record* stored = records.Find(kSetSpace, label);
      if (stored == nullptr || stored->value != value) {
        return Replace(records, kSetSpace, label, value);
      }
    }
  }
  job.backup = report.result.empty() ? job.backup : report.result;
  const JobState state = report.error.empty() ? JobState::kSucceeded : JobState::kFailed;
  return StoreJob(records, Ended(job, state, report.error, now_us));
}

std::string FindAccessProblem(const BackupState& state, const std::vector<Runner>& runners) {
  if (!state.repository) {
    return "";
  }
  for (const Runner& runner : runners) {
    if (runner.current.repository == state.repository->id && !runner.current.error.empty()) {
      return "node " + runner.name + ": " + runner.current.error;
    }
  }
  return state.progress ? state.progress->problem : "";
}

std::string FindProblem(const BackupState& state, const std::vector<Runner>& runners) {
  if (std::string problem = FindAccessProblem(state, runners);
      !problem.empty() || !state.repository) {
    return problem;
  }
  if (const std::vector<const Job*> failures = OpenFailures(state); !failures.empty()) {
    const Job& job = *failures.front();
    return "job " + std::to_string(job.id) + " (" + NameOf(job.kind) + ") failed: " + job.error;
  }
  for (const auto& [name, point] : state.points) {
    if (point.pinned && state.backups.size() < kMaxListedBackups && IsLost(state, point)) {
      return "no backup in this repository reaches the pinned restore point \"" + name +
             "\"; see system.drop_restore_point()";
    }
  }
  const bool cancelled =
      NewestJob(state, [](const Job& job) { return job.state == JobState::kCancelled; }) != nullptr;
  return !state.CanRecoverLatest() && (cancelled || !state.backups.empty())
             ? "no backup reaches the latest archived WAL"
             : "";
}

}  // namespace pgquorum::backup
