#include "extension/boot/repair.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <ctime>
#include <filesystem>
#include <utility>
#include <vector>

#include "base/program_output.h"
#include "extension/boot/clone_spaces.h"
#include "cluster/identity/member.h"
#include "extension/boot/program.h"
#include "extension/boot/rewind.h"
#include "extension/boot/rewind_target.h"
#include "base/storage/files.h"
#include "cluster/identity/mark.h"
#include "cluster/identity/repair_failure.h"
#include "cluster/identity/start_guard.h"
#include "cluster/identity/timelines.h"

namespace pgquorum::boot {

namespace {

namespace fs = std::filesystem;
using identity::Intent;

std::string IntentFile(const RepairPaths& paths) {
  return paths.state_directory + "/" + identity::kIntentFile;
}

std::string Complaint(const ProgramResult& run) {
  constexpr std::size_t kMaxBytes = 1000;  // the cause follows a path, and decides about a retry
  const std::string found = ErrorReason(run.output, kMaxBytes);
  return found.empty() ? run.ending : found + " (" + run.ending + ")";
}

// Everything the program wrote, to the disk: one call for the file system costs less than the
// program's own fsync of every file, changed or not.
Status SyncAll(const std::string& data_directory) {
  std::error_code error;
  struct stat data = {};
  struct stat wal = {};
  bool elsewhere = ::stat(data_directory.c_str(), &data) != 0 ||
                   ::stat((data_directory + "/pg_wal").c_str(), &wal) != 0 ||
                   data.st_dev != wal.st_dev || !fs::is_empty(data_directory + "/pg_tblspc", error);
  if (elsewhere || error) {
    ::sync();
    return Status::Ok();
  }
  int fd = ::open(data_directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  bool synced = fd >= 0 && ::syncfs(fd) == 0;
  int failure = errno;
  if (fd >= 0) {
    ::close(fd);
  }
  return synced ? Status::Ok()
                : Status::Error("58030", "could not sync \"" + data_directory +
                                             "\": " + std::strerror(failure));
}

// pg_rewind connects to a database, whose name would default to the role's.
std::string SourceOf(const Intent& intent) {
  bool named = intent.source_conninfo.find("dbname") != std::string::npos;
  return named ? intent.source_conninfo : intent.source_conninfo + " dbname=postgres";
}

uint32_t AttemptLimit(const Intent& intent) {
  return intent.kind == Intent::Kind::kRewind ? identity::kMaxRewindAttempts
                                              : identity::kMaxRecloneAttempts;
}

Repair Failed(const RepairPaths& paths, Intent intent, RepairResult result, std::string error) {
  intent.last_error = error;
  intent.touched = result != RepairResult::kUntouched;
  // Rewinding is given up after a bound; a copy always helps as long as there is a source.
  if (intent.kind == Intent::Kind::kRewind && intent.touched &&
      intent.attempts >= identity::kMaxRewindAttempts) {
    intent.kind = Intent::Kind::kReclone;
    intent.attempts = 0;
  }
  Status saved = identity::Save(IntentFile(paths), intent);
  if (!saved.ok()) {
    error += "; " + saved.message();
  }
  return {result, intent, error};
}

// After the program has succeeded. The intent goes last.
Repair Finish(const RepairPaths& paths, const Intent& intent) {
  Status status = SyncAll(paths.data_directory);
  if (status.ok()) {
    status = RestoreNodeFiles(paths.data_directory, paths.state_directory);
  }
  if (status.ok()) {
    status = identity::WriteFileDurably(paths.data_directory + "/" + identity::kNodeConfigFile,
                                        BootConfiguration());
  }
  if (status.ok()) {
    status = WriteStandbySignal(paths.data_directory);
  }
  if (status.ok()) {
    status = identity::NoteReplaced(paths.state_directory);
  }
  if (status.ok()) {
    status = identity::RemoveFileDurably(paths.state_directory + "/" + identity::kTimelinesFile);
  }
  if (status.ok()) {
    status = identity::Save(paths.state_directory + "/" + identity::kRepairedFile, intent);
  }
  if (status.ok()) {
    status = identity::RemoveFileDurably(IntentFile(paths));
  }
  if (!status.ok()) {
    return Failed(paths, intent, RepairResult::kUnfinished, status.message());
  }
  return {RepairResult::kDone, intent, ""};
}

// The program's complaint, and the remedy where only the primary's administrator has one.
std::string RewindError(const ProgramResult& run) {
  const bool no_connect = run.output.find("permission denied for database") != std::string::npos;
  if (no_connect) {
    return "permission denied: run GRANT CONNECT ON DATABASE postgres TO pgquorum_replicator";
  }
  std::string complaint = Complaint(run);
  // A broken connection may be named only in a later line.
  if (!IsTransientFailure(complaint) && IsTransientFailure(run.output)) {
    complaint += "; the connection to server failed, or it denied access";
  }
  return complaint.starts_with("pg_rewind: ") ? complaint : "pg_rewind: " + complaint;
}

Repair RunRewind(const RepairPaths& paths, Intent intent, void (*log)(const char*)) {
  const bool was_touched = std::exchange(intent.touched, true);
  Status status = identity::Save(IntentFile(paths), intent);
  if (!status.ok()) {
    return Failed(paths, intent, was_touched ? RepairResult::kUnfinished : RepairResult::kUntouched,
                  status.message());
  }
  const RewindRun run = Rewind(paths, intent, was_touched, SourceOf(intent), log);
  bool untouched = !was_touched && run.untouched;
  if (run.program.success || untouched) {
    // It is still there when nothing had to be rewound.
    status = RemoveRewindLock(paths.data_directory);
    if (run.program.success && status.ok()) {
      return Finish(paths, intent);
    }
    untouched = untouched && status.ok();
  }
  const std::string error = RewindError(run.program);
  if (!untouched && (run.program.stopped || IsTransientFailure(error))) {
    --intent.attempts;  // it says nothing about whether a rewind can succeed
  }
  Repair failed = Failed(paths, intent,
                         untouched ? RepairResult::kUntouched : RepairResult::kUnfinished, error);
  if (run.program.stopped) {
    failed.result = RepairResult::kStopped;
  }
  return failed;
}

constexpr char kNoSpace[] = "No space left on device";

bool NoRoom(const Intent& intent) {
  return intent.last_error.find(kNoSpace) != std::string::npos;
}

uintmax_t BytesBelow(const fs::path& directory) {
  uintmax_t bytes = 0;
  std::error_code error;
  for (fs::recursive_directory_iterator entry(directory, error), end; !error && entry != end;
       entry.increment(error)) {
    std::error_code not_a_file;
    const uintmax_t size = entry->file_size(not_a_file);
    bytes += not_a_file ? 0 : size;
  }
  return bytes;
}

// The old databases stand for the size of the new ones. A copy that fills the disk would fail only
// after hours, and take the room of whatever else is there.
Status CheckRoom(const RepairPaths& paths, const Intent& intent, void (*log)(const char*)) {
  constexpr int kBytesPerMbShift = 20;
  std::error_code error;
  const uintmax_t free = fs::space(paths.data_directory, error).available;
  const uintmax_t needed = BytesBelow(fs::path(paths.data_directory) / "base");
  if (error || free >= needed) {
    return Status::Ok();
  }
  // This verdict lets the next attempt delete the old data, which takes a source that answers.
  const ProgramResult login = RunProgram(
      {paths.bin_directory + "/psql", "--no-psqlrc", "--no-password", "--output=/dev/null",
       "--dbname=" + SourceOf(intent) + " replication=true", "--command=IDENTIFY_SYSTEM"},
      log);
  if (!login.success) {
    return Status::Error("08006",
                         "the source of the new copy does not answer: " + Complaint(login));
  }
  return Status::Error("53100", std::string(kNoSpace) + ": a new copy needs about " +
                                    std::to_string(needed >> kBytesPerMbShift) + " MB, and " +
                                    std::to_string(free >> kBytesPerMbShift) + " MB are free");
}

// What the administrator can do about a full disk.
std::string WithRemedy(const std::string& error, bool old_content_is_gone) {
  if (error.find(kNoSpace) == std::string::npos) {
    return error;
  }
  return error + (old_content_is_gone
                      ? "; the old data is gone already, so enlarge the volume"
                      : "; the next attempt deletes the old data first, so repeat pgquorum node "
                        "reinit if you have run it");
}

// The copy is made beside the old content. When the disk cannot hold both, the next attempt gives
// the old content up first.
Status MakeRoom(const RepairPaths& paths, const Intent& intent, const Spaces& spaces) {
  Status cleared = ClearSpaces(paths.data_directory, spaces, NoRoom(intent));
  if (!cleared.ok()) {
    return cleared;
  }
  std::error_code error;
  fs::remove_all(fs::path(paths.data_directory) / kCloneDirectory, error);
  if (!error && NoRoom(intent)) {
    for (const auto& entry :
         fs::directory_iterator(fs::path(paths.data_directory) / kOldDirectory, error)) {
      if (entry.path().filename() != "pg_tblspc") {  // it may be all that names the tablespaces
        std::error_code ignored;
        fs::remove_all(entry.path(), ignored);
      }
    }
    fs::remove_all(fs::path(paths.data_directory) / "base", error);
  }
  return error ? Status::Error("58030", "could not make room for a base backup: " + error.message())
               : Status::Ok();
}

ProgramResult CopySource(const RepairPaths& paths, const Intent& intent, const Spaces& spaces,
                         void (*log)(const char*)) {
  std::vector<std::string> words = {paths.bin_directory + "/pg_basebackup",
                                    "--pgdata=" + paths.data_directory + "/" + kCloneDirectory,
                                    "--dbname=" + SourceOf(intent),
                                    "--checkpoint=fast",
                                    "--wal-method=stream",
                                    "--no-password",
                                    "--no-sync"};
  for (std::string& mapping : SpaceMappings(spaces)) {
    words.push_back(std::move(mapping));
  }
  return RunProgram(words, log);
}

// The finished copy takes the old content's place.
Status SwapIn(const RepairPaths& paths, const Intent& intent, const Spaces& spaces) {
  Status status = SyncAll(paths.data_directory + "/" + kCloneDirectory);
  if (status.ok()) {
    status = identity::Save(IntentFile(paths), intent);
  }
  if (status.ok()) {
    status = SwapInSpaces(paths.data_directory, spaces);
  }
  if (status.ok()) {
    status = SwapInClone(paths.data_directory);
  }
  return status.ok() ? RemoveRewindLock(paths.data_directory) : status;
}

Repair RunReclone(const RepairPaths& paths, Intent intent, void (*log)(const char*)) {
  // Touched only when the swap begins, unless the old content is given up for its space.
  intent.touched = intent.touched || NoRoom(intent);
  const Spaces spaces = FindSpaces(paths.data_directory);
  const std::string mark =
      kSpaceMark + std::to_string(::getpid()) + "." + std::to_string(std::time(nullptr));
  Status status = identity::Save(IntentFile(paths), intent);
  if (status.ok()) {
    status = MakeRoom(paths, intent, spaces);
  }
  RepairResult failure = intent.touched ? RepairResult::kUnfinished : RepairResult::kUntouched;
  if (status.ok()) {
    status = CheckRoom(paths, intent, log);
  }
  if (status.ok()) {
    status = MarkSpaces(spaces, mark);
  }
  if (!status.ok()) {
    return Failed(paths, intent, failure, WithRemedy(status.message(), NoRoom(intent)));
  }
  ProgramResult run = CopySource(paths, intent, spaces, log);
  status = CheckMarks(spaces, mark);
  if (!run.success || !status.ok()) {
    Repair failed =
        Failed(paths, intent, failure,
               run.success ? status.message()
                           : WithRemedy("pg_basebackup: " + Complaint(run), NoRoom(intent)));
    if (run.stopped) {
      failed.result = RepairResult::kStopped;
    }
    return failed;
  }
  intent.touched = true;
  status = SwapIn(paths, intent, spaces);
  if (!status.ok()) {
    return Failed(paths, intent, RepairResult::kUnfinished, status.message());
  }
  return Finish(paths, intent);
}

// What only an interrupted rewind or swap leaves.
bool IsInRepair(const fs::path& data) {
  return HasRewindLock(data) || !identity::FileExists(data / "base") ||
         (identity::FileExists(data / kOldDirectory) &&
          identity::FileExists(data / kCloneDirectory));
}

}  // namespace

Repair AttemptRepair(const RepairPaths& paths, void (*log)(const char* line)) {
  if (!identity::FileExists(IntentFile(paths)) && !IsInRepair(paths.data_directory)) {
    return {};
  }
  Result<Intent> loaded = identity::Load<Intent>(IntentFile(paths));
  if (!loaded.ok()) {
    // What was begun is not known: the directory cannot be trusted, and there is no source to name.
    return {RepairResult::kUnfinished, {}, loaded.status().message()};
  }
  Intent intent = loaded.value();
  if (!intent.touched) {
    Status saved = SaveNodeFiles(paths.data_directory, paths.state_directory);
    if (!saved.ok()) {
      return Failed(paths, intent, RepairResult::kUntouched, saved.message());
    }
  }
  if (!intent.touched && intent.attempts >= AttemptLimit(intent)) {
    return {RepairResult::kUntouched, intent, "given up: " + intent.last_error};
  }
  if (Status whole = DissolveRewindTarget(paths.data_directory); !whole.ok()) {
    return Failed(paths, intent, RepairResult::kUnfinished, whole.message());
  }
  // A rewind that completed but may not have reached the disk cannot be repeated: its crash
  // recovery would write on the source's timeline.
  if (intent.touched && intent.kind == Intent::Kind::kRewind &&
      HasRewindLabel(paths.data_directory)) {
    intent.kind = Intent::Kind::kReclone;
    intent.attempts = 0;
  }
  ++intent.attempts;
  return intent.kind == Intent::Kind::kRewind ? RunRewind(paths, intent, log)
                                              : RunReclone(paths, intent, log);
}

}  // namespace pgquorum::boot

#include "base/pure.h"
