#include "bgworkers/consensus/postgres/postgres_replay.h"

#include <signal.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <utility>
#include <vector>

#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "bgworkers/consensus/postgres/postgres_timeline.h"
#include "cluster/policy/mark_policy.h"
#include "cluster/policy/wal_damage.h"
#include "pgcommon/wal_files.h"
#include "sqlstates.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogreader.h"
#include "access/xlogrecovery.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "utils/wait_event.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::consensus {

using failover::History;
using failover::Timeline;
using failover::TimelineSwitch;

// ---- reading the local WAL files --------------------------------------------------------------

namespace {

// The histories that the startup process would read for `own`: that of the newest timeline it knows
// if that is a descendant, else the own one (xlogrecovery.c, rescanLatestTimeLine).
std::vector<TimelineSwitch> ReadableTimelines(const History& own) {
  std::vector<TimelineSwitch> chain = own.ancestors;
  Timeline newest = own.timeline;
  Result<TimelineFiles> files = ListTimelineFiles(".");
  if (files.ok()) {
    const auto known = [&](uint32_t id) {
      return std::binary_search(files.value().real.begin(), files.value().real.end(), id) ||
             std::binary_search(files.value().placeholders.begin(),
                                files.value().placeholders.end(), id);
    };
    while (known(newest.value() + 1)) {
      ++newest;
    }
  }
  if (newest != own.timeline) {
    Result<std::vector<TimelineSwitch>> later = ReadTimelineHistory(".", newest);
    const bool child = later.ok() && std::any_of(later.value().begin(), later.value().end(),
                                                 [&](const TimelineSwitch& s) {
                                                   return s.timeline == own.timeline;
                                                 });
    if (child) {
      chain = std::move(later).value();
    } else {
      newest = own.timeline;
    }
  }
  chain.push_back({newest, Lsn()});
  return chain;
}

bool HasRecordAt(XLogReaderState* reader, XLogRecPtr at) {
  // A record may end with its page; the next one starts behind the page's header.
  if (at % XLOG_BLCKSZ == 0) {
    at += XLogSegmentOffset(at, wal_segment_size) == 0 ? SizeOfXLogLongPHD : SizeOfXLogShortPHD;
  }
  char* error = nullptr;
  XLogBeginRead(reader, at);
  return XLogReadRecord(reader, &error) != nullptr;
}

bool RecordFollows(XLogReaderState* reader, XLogRecPtr from) {
  if (!HasRecordAt(reader, from)) {
    return false;
  }
  // A walreceiver writes into recycled files, so behind the last byte received may stand an old
  // record that is valid in itself. A true successor names a predecessor that ends here.
  const XLogRecPtr previous = XLogRecGetPrev(reader);
  if (HasRecordAt(reader, previous)) {
    return reader->EndRecPtr == from;
  }
  // The predecessor's file is gone. Recycled garbage is many segments old; a true predecessor is
  // not.
  const uint64_t size = static_cast<uint64_t>(wal_segment_size);
  return previous / size + 1 >= from / size;
}

Result<bool> RecordFollowsIn(std::span<const TimelineSwitch> chain, Lsn from) {
  pg::WalFiles files(chain);
  bool follows = false;
  Status status = Guarded("could not read the WAL files",
                          [&] { follows = RecordFollows(files.reader(), from.value()); });
  if (!status.ok()) {
    return status;
  }
  return follows;
}

// None if replay could take another way, or would go on looking for a later timeline.
std::optional<History> HistoryUpTo(const History& replayed, Lsn end) {
  std::vector<TimelineSwitch> chain = ReadableTimelines(replayed);
  for (std::size_t i = replayed.ancestors.size(); i + 1 < chain.size(); ++i) {
    const Result<bool> overshoots = RecordFollowsIn(std::span(chain).first(i + 1), chain[i].end);
    if (end <= chain[i].end || !overshoots.ok() || overshoots.value()) {
      return std::nullopt;
    }
  }
  const Timeline newest = chain.back().timeline;
  chain.pop_back();
  return History{std::move(chain), newest, end};
}

bool EndsAtDamagedRecord(const History& replayed) {
  static_assert(kWalPageSize == XLOG_BLCKSZ);
  const std::vector<TimelineSwitch> chain = ReadableTimelines(replayed);
  pg::WalFiles files(chain);
  XLogReaderState* reader = nullptr;
  bool readable = false;
  const Status status = Guarded("could not read the WAL files", [&] {
    reader = files.reader();
    readable = HasRecordAt(reader, replayed.end.value());
  });
  const auto read_page = [reader](Lsn page, char* bytes) {
    return reader->routine.page_read(reader, page.value(), XLOG_BLCKSZ, page.value(), bytes) > 0;
  };
  return status.ok() && !readable && !files.failed() &&
         HasDamagedRecordAt(replayed.end, static_cast<uint64_t>(wal_segment_size), read_page);
}

}  // namespace

Result<bool> WalRecordFollows(const History& history, Lsn from) {
  return RecordFollowsIn(ReadableTimelines(history), from);
}

std::string WhyWalIsShort(const History& replayed, failover::Position mark) {
  const std::string end = ToString(failover::Position{replayed.timeline, replayed.end});
  if (EndsBelowMark(replayed, mark)) {
    return "its WAL ends at " + end + ", but had reached " + ToString(mark);
  }
  // A directory without a watermark is new, or an administrator has accepted it as it is.
  return mark && EndsAtDamagedRecord(replayed) ? "its WAL has a damaged record at " + end : "";
}

std::optional<History> WalEndScan::Poll(const History& replayed) {
  // Files behind replay may be removed at any time, so an end counts once replay is seen before it.
  if (end_ <= replayed.end) {
    *this = WalEndScan();
  }
  if (complete_) {
    return found_;
  }
  if (!ReadOn(replayed).ok()) {
    *this = WalEndScan();
  } else if (complete_) {
    found_ = HistoryUpTo(replayed, end_);
  }
  return std::nullopt;
}

Status WalEndScan::ReadOn(const History& replayed) {
  constexpr uint64_t kBytesPerCall = 4 << 20;
  const std::vector<TimelineSwitch> chain = ReadableTimelines(replayed);
  pg::WalFiles files(chain);
  const Status status = Guarded("could not read the WAL files", [&] {
    XLogReaderState* reader = files.reader();
    const XLogRecPtr from = std::max(end_, replayed.end).value();
    // From a record that is known on, the reader checks that each is the successor of the last.
    bool more = last_record_ ? HasRecordAt(reader, last_record_.value())
                             : RecordFollows(reader, from) && HasRecordAt(reader, from);
    for (char* error = nullptr; more; more = XLogReadRecord(reader, &error) != nullptr) {
      last_record_ = Lsn(reader->ReadRecPtr);
      end_ = Lsn(reader->EndRecPtr);
      if (reader->EndRecPtr >= from + kBytesPerCall) {
        return;
      }
    }
    complete_ = true;
  });
  return files.failed() ? Status::Error(sqlstate::kIoError, "could not read a WAL file") : status;
}

// ---- end of replay -----------------------------------------------------------------------------

namespace {

// What pg_stat_activity shows for the startup process; 0: it does not wait.
uint32_t StartupWaitEvent(int32_t startup_pid) {
  const PGPROC* proc = startup_pid == 0 ? nullptr : AuxiliaryPidGetProc(startup_pid);
  return proc == nullptr ? 0 : *const_cast<const volatile uint32*>(&proc->wait_event_info);
}

// Between two searches for WAL.
bool StartupWaitsForWal(int32_t startup_pid) {
  return StartupWaitEvent(startup_pid) == WAIT_EVENT_RECOVERY_RETRIEVE_RETRY_INTERVAL;
}

bool Empty(const char* setting) {
  return setting == nullptr || setting[0] == '\0';
}

}  // namespace

void ReplayEndDetector::Reset() {
  *this = ReplayEndDetector();
}

bool ReplayEndDetector::NotYet(const char* why) {
  obstacle_ = why;
  position_ = failover::Position();
  return false;
}

bool ReplayEndDetector::Poll(const PostgresFacts& facts, int32_t startup_pid) {
  const char* obstacle = nullptr;
  if (!facts.in_recovery) {
    obstacle = "the server is not in recovery";
  } else if (!Empty(PrimaryConnInfo)) {
    obstacle = "an upstream is configured";
  } else if (!Empty(recoveryRestoreCommand)) {
    obstacle = "restore_command is set";
  } else if (facts.receiver.running) {
    obstacle = "the walreceiver is running";
  } else if (facts.replay.paused) {
    obstacle = "replay is paused";
  } else if (!facts.replay.timeline) {
    obstacle = "replay has not begun";
  } else if (!StartupWaitsForWal(startup_pid)) {
    obstacle = "WAL is being replayed";
  }
  if (obstacle != nullptr) {
    waits_seen_ = 0;
    return NotYet(obstacle);
  }
  if (position_ && position_.lsn == facts.replay.end) {
    return true;
  }
  if (waits_seen_ == 0 || end_at_wait_ != facts.replay.end) {
    waits_seen_ = 1;
    end_at_wait_ = facts.replay.end;
    WakeReplay();
    return NotYet("waiting for the startup process to look for WAL once more");
  }
  Result<bool> follows = WalRecordFollows(facts.history, facts.replay.end);
  if (!follows.ok()) {
    NotYet("");
    obstacle_ = follows.status().ToString();
    return false;
  }
  if (follows.value()) {
    WakeReplay();
    return NotYet("WAL on disk is not replayed yet");
  }
  position_ = {facts.replay.timeline, facts.replay.end};
  obstacle_.clear();
  return true;
}

bool ReplayAwaitsWal(int32_t startup_pid) {
  const uint32_t event = StartupWaitEvent(startup_pid);
  return event == WAIT_EVENT_RECOVERY_RETRIEVE_RETRY_INTERVAL ||
         event == WAIT_EVENT_RECOVERY_WAL_STREAM;
}

uint32_t ApplyDelayInForceMs() {
  return static_cast<uint32_t>(recovery_min_apply_delay);
}

bool ReplayAwaitsDelay(int32_t startup_pid) {
  return StartupWaitEvent(startup_pid) == WAIT_EVENT_RECOVERY_APPLY_DELAY;
}

bool ReplayAwaitsQuery(int32_t startup_pid) {
  constexpr uint32_t kClassMask = 0xFF000000;
  const uint32_t event = StartupWaitEvent(startup_pid);
  return (event & kClassMask) == PG_WAIT_LOCK ||
         (event & kClassMask) == compat::kBufferPinWaitClass ||
         event == WAIT_EVENT_RECOVERY_CONFLICT_SNAPSHOT ||
         event == WAIT_EVENT_RECOVERY_CONFLICT_TABLESPACE;
}

void InterruptConflictWait(int32_t startup_pid) {
  if (ReplayAwaitsQuery(startup_pid)) {
    kill(startup_pid, SIGHUP);
  }
}

void EndReceiver(const ReceiverFact& receiver) {
  // The pid is the one that shared memory names now, not one of the past.
  if (receiver.pid != 0 && AuxiliaryPidGetProc(receiver.pid) != nullptr) {
    kill(receiver.pid, SIGTERM);
  }
}

void SignalStartupProcess(int32_t startup_pid, int signal) {
  if (startup_pid != 0 && RecoveryInProgress() && AuxiliaryPidGetProc(startup_pid) != nullptr) {
    kill(startup_pid, signal);
  }
}

void WakeReplay() {
  WakeupRecovery();
}

Status LiftReplayPause() {
  if (!RecoveryInProgress()) {
    return Status::Error(sqlstate::kObjectNotInPrerequisiteState, "the server is not in recovery");
  }
  return Guarded("could not resume replay", [] { SetRecoveryPause(false); });
}

Result<int> CancelReplayConflicts(bool terminate) {
  if (!RecoveryInProgress()) {
    return Status::Error(sqlstate::kObjectNotInPrerequisiteState, "the server is not in recovery");
  }
  int told = 0;
  Status status = Guarded("could not cancel queries", [&] {
    // Every transaction of every database, whatever its snapshot.
    VirtualTransactionId* id = GetConflictingVirtualXIDs(InvalidTransactionId, InvalidOid);
    for (; VirtualTransactionIdIsValid(*id); ++id) {
      // One that counts as ended may be the call that waits for this failover (idle_snapshot.h).
      if (!terminate && VirtualXactLock(*id, /*wait=*/false)) {
        continue;
      }
      const pid_t pid = CancelVirtualTransaction(*id, PROCSIG_RECOVERY_CONFLICT_SNAPSHOT);
      told += pid != 0 ? 1 : 0;
      if (pid != 0 && terminate) {
        kill(pid, SIGTERM);
      }
    }
  });
  if (!status.ok()) {
    return status;
  }
  return told;
}

}  // namespace pgquorum::consensus
