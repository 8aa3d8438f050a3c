#include "extension/boot/rewind.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <cstdio>
#include <cstdlib>
#include <optional>

#include "base/storage/files.h"
#include "cluster/identity/repair_failure.h"
#include "cluster/identity/start_guard.h"
#include "extension/boot/abandoned_wal.h"
#include "extension/boot/data_layout.h"
#include "extension/boot/rewind_target.h"

namespace pgquorum::boot {

namespace {

// As a backup_label, no server accepts this. Release 0.1.0 also wrote it to recovery.conf.
constexpr char kRewindLock[] = "pgquorum: a rewind of this directory is unfinished\n";

// From pg_rewind's output.
constexpr char kCommonCheckpoint[] = "rewinding from last common checkpoint at ";
constexpr char kDiverged[] = "servers diverged at WAL location ";
constexpr char kOnTimeline[] = "on timeline";
constexpr char kChangesBegin[] = "need to copy";

constexpr char kAllSegments[] = "0000000000000000";

// The text after `label`, up to the end of its line.
std::string TextAfter(const std::string& output, std::string_view label) {
  const std::size_t at = output.find(label);
  const std::size_t begin =
      at == std::string::npos ? at : output.find_first_not_of(' ', at + label.size());
  return begin == std::string::npos ? "" : output.substr(begin, output.find('\n', begin) - begin);
}

std::optional<uint64_t> LeadingLsn(std::string_view text) {
  const char* end = text.data() + text.size();
  uint32_t high = 0;
  uint32_t low = 0;
  const std::from_chars_result first = std::from_chars(text.data(), end, high, 16);
  if (first.ec != std::errc() || first.ptr == end || *first.ptr != '/' ||
      std::from_chars(first.ptr + 1, end, low, 16).ec != std::errc()) {
    return std::nullopt;
  }
  return uint64_t{high} << 32 | low;
}

bool WasShutDownCleanly(const RepairPaths& paths) {
  const ProgramResult run =
      RunProgram({paths.bin_directory + "/pg_controldata", "-D", paths.data_directory});
  const std::string state = TextAfter(run.output, "Database cluster state:");
  // A stop in the middle of crash recovery does not record how far the pages on disk have got.
  return state == "shut down" ||
         (state == "shut down in recovery" &&
          LeadingLsn(TextAfter(run.output, "Minimum recovery ending location:")).value_or(0) != 0);
}

std::vector<std::string> RewindCommand(const RepairPaths& paths, const std::string& target,
                                       const std::string& source) {
  return {paths.bin_directory + "/pg_rewind",
          "--target-pgdata=" + target,
          "--source-server=" + source,
          "--progress",
          "--no-sync",
          "--no-ensure-shutdown"};
}

// Connects, and if the target was shut down cleanly, finds the last common checkpoint.
ProgramResult Probe(const RepairPaths& paths, const std::string& source) {
  std::vector<std::string> command = RewindCommand(paths, paths.data_directory, source);
  command.emplace_back("--dry-run");
  return RunProgram(command, nullptr, {.session_options = "", .stop_after = kCommonCheckpoint});
}

// Single-user mode refuses signal files, and the lock file of a living process: ours. The state
// directory's lock keeps other servers out meanwhile.
ProgramResult RecoverFromCrash(const RepairPaths& paths, const OnLine& log) {
  const std::string data = paths.data_directory + "/";
  constexpr std::array kInTheWay = {"postmaster.pid", kStandbySignalFile, "recovery.signal"};
  Status status;
  for (const char* name : kInTheWay) {
    status = status.ok() ? MoveIfThere(data + name, data + name + ".pgquorum") : status;
  }
  ProgramResult run;
  run.ending = status.message();
  if (status.ok()) {
    run = RunProgram(
        {paths.bin_directory + "/postgres", "--single", "-F", "-D", paths.data_directory, "-c",
         "config_file=" + paths.config_file, "-c", std::string(kStartGuardSetting) + "=",
         // Its checkpoints must not recycle the WAL that pg_rewind reads.
         "-c", "wal_keep_size=1TB", "template1"},
        log);
  }
  for (const char* name : kInTheWay) {
    (void)MoveIfThere(data + name + ".pgquorum", data + name).ok();
  }
  return run;
}

// The last 16 digits of the name of the segment that holds `lsn`.
std::string SegmentDigits(const RepairPaths& paths, uint64_t lsn) {
  char name[sizeof(kAllSegments)];
  std::snprintf(name, sizeof(name), "%08X%08X", static_cast<uint32_t>(lsn >> 32),
                static_cast<uint32_t>(lsn) / paths.wal_segment_size);
  return name;
}

// The WAL that recovery needs after the rewind.
struct NeededWal {
  std::string first_segment = kAllSegments;
  std::string first_differing = kAllSegments;
  std::vector<std::string> common;  // the files in between, which are the same on both sides
};

// It begins at the common checkpoint's redo position. If that cannot be found out, all segments are
// copied.
NeededWal FindNeededWal(const RepairPaths& paths, const std::string& probe_output) {
  const std::string checkpoint = TextAfter(probe_output, kCommonCheckpoint);
  const std::optional<uint64_t> position = LeadingLsn(checkpoint);
  if (!position) {
    return {};
  }
  const std::string timeline = TextAfter(checkpoint, kOnTimeline);
  char prefix[sizeof("FFFFFFFF")];
  std::snprintf(prefix, sizeof(prefix), "%08X",
                static_cast<uint32_t>(std::strtoul(timeline.c_str(), nullptr, 10)));
  // Without a file's name, pg_waldump reads the header of any, and fails for a preallocated one.
  const ProgramResult record = RunProgram({paths.bin_directory + "/pg_waldump",
                                           "--path=" + paths.data_directory + "/" + kWalDirectory,
                                           "--start=" + checkpoint.substr(0, checkpoint.find(' ')),
                                           "--limit=1", prefix + SegmentDigits(paths, *position)});
  const std::optional<uint64_t> redo = LeadingLsn(TextAfter(record.output, " redo "));
  if (!record.success || !redo) {
    return {};
  }
  const std::string diverged = TextAfter(probe_output, kDiverged);
  const uint64_t fork =
      TextAfter(diverged, kOnTimeline) == timeline ? LeadingLsn(diverged).value_or(0) : 0;
  NeededWal wal{SegmentDigits(paths, *redo), "", {}};
  const uint64_t size = paths.wal_segment_size;
  uint64_t segment = *redo / size;
  for (; segment < fork / size; ++segment) {
    wal.common.push_back(prefix + SegmentDigits(paths, segment * size));
  }
  wal.first_differing = SegmentDigits(paths, segment * size);
  return wal;
}

RewindRun FileFailure(const Status& status, bool untouched) {
  RewindRun run;
  run.program.ending = status.message();
  run.untouched = untouched;
  return run;
}

RewindRun RewindStopped(const RepairPaths& paths, const std::string& source, const NeededWal& wal,
                        const OnLine& log) {
  const std::string& data = paths.data_directory;
  Status status = identity::WriteFileDurably(data + "/backup_label", kRewindLock);
  if (status.ok()) {
    status = AssembleRewindTarget(data, wal.first_segment);
  }
  RewindRun run = FileFailure(status, true);
  if (status.ok()) {
    bool changed = false;  // noted line by line, because only the end of the output is kept
    const auto watch = [&](const char* line) {
      changed = changed || std::string_view(line).find(kChangesBegin) != std::string_view::npos;
      if (log != nullptr) {
        log(line);
      }
    };
    const std::string options =
        std::string("-c ") + kFirstSegmentSetting + "=" +
        (KeepOwnSegments(data, wal.common) ? wal.first_differing : wal.first_segment);
    run.program = RunProgram(RewindCommand(paths, data + "/" + kRewindDirectory, source), watch,
                             {.session_options = options, .stop_after = ""});
    run.untouched = !changed && RewindLeftTargetUntouched(run.program.output);
  }
  status = DissolveRewindTarget(data);
  return status.ok() ? run : FileFailure(status, false);
}

}  // namespace

bool RewindLeftTargetUntouched(const std::string& output) {
  constexpr std::array kSigns = {
      "source and target clusters are from different systems",
      "target server needs to use either data checksums or",
      "could not find common ancestor of the source and target",
  };
  const auto says = [&output](const char* sign) { return output.find(sign) != std::string::npos; };
  return !says(kChangesBegin) &&
         (IsTransientFailure(output) || std::any_of(kSigns.begin(), kSigns.end(), says));
}

RewindRun Rewind(const RepairPaths& paths, const identity::Intent& intent, bool was_touched,
                 const std::string& source, const OnLine& log) {
  // Crash recovery ends in a record that the primary never wrote, so the source is tried first.
  ProgramResult probe = Probe(paths, source);
  const bool reached = probe.output.find(kCommonCheckpoint) != std::string::npos;
  if (probe.stopped || (!reached && RewindLeftTargetUntouched(probe.output))) {
    probe.success = false;
    return {probe, true};
  }
  if (!WasShutDownCleanly(paths)) {
    Status unlocked = RemoveRewindLock(paths.data_directory);
    if (!unlocked.ok()) {
      return FileFailure(unlocked, false);
    }
    if (paths.skip_recovery == nullptr || !paths.skip_recovery()) {
      const ProgramResult recovery = RecoverFromCrash(paths, log);
      // It also fails after a complete recovery, if there is no template1.
      if (recovery.stopped || (!recovery.success && !WasShutDownCleanly(paths))) {
        RewindRun failed = {recovery, false};
        failed.program.success = false;
        return failed;
      }
    }
    probe = Probe(paths, source);
  }
  const std::optional<uint64_t> fork = LeadingLsn(TextAfter(probe.output, kDiverged));
  if (fork && !was_touched) {  // otherwise pg_wal may hold the source's WAL by now
    // Most such commits were never acknowledged, so a failure does not keep the node out.
    const Status kept = KeepAbandonedWal(paths, intent, *fork, log);
    if (!kept.ok() && log != nullptr) {
      log(("the abandoned WAL is not kept in full: " + kept.message()).c_str());
    }
  }
  RewindRun run = RewindStopped(paths, source, FindNeededWal(paths, probe.output), log);
  if (run.program.success && paths.after_rewind != nullptr) {
    paths.after_rewind();
  }
  return run;
}

Status RemoveRewindLock(const std::string& data_directory) {
  Status status;
  for (const char* name : {"/backup_label", "/recovery.conf"}) {
    const Result<std::string> content = identity::ReadFile(data_directory + name);
    if (status.ok() && content.ok() && content.value() == kRewindLock) {
      status = identity::RemoveFileDurably(data_directory + name);
    }
  }
  return status;
}

bool HasRewindLock(const std::string& data_directory) {
  const Result<std::string> label = identity::ReadFile(data_directory + "/backup_label");
  return label.ok() && label.value() == kRewindLock;
}

bool HasRewindLabel(const std::string& data_directory) {
  const Result<std::string> label = identity::ReadFile(data_directory + "/backup_label");
  return label.ok() && TextAfter(label.value(), "BACKUP METHOD:") == "pg_rewind";
}

}  // namespace pgquorum::boot

#include "base/pure.h"
