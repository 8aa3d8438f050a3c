#include "extension/boot/last_life.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/timeline.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "catalog/pg_control.h"
#include "common/controldata_utils.h"
#include "miscadmin.h"
}

#include <algorithm>
#include <span>
#include <vector>

#include "base/storage/file.h"
#include "cluster/identity/identity.h"
#include "cluster/identity/mark.h"
#include "cluster/identity/timelines.h"
#include "pgcommon/wal_files.h"

// The postmaster has no handler for errors: what PostgreSQL raises here ends the process, as it
// would end the startup process a moment later, and jumps over no frame.
namespace pgquorum::boot {

namespace {

using failover::TimelineSwitch;

struct Control {
  TimeLineID timeline;  // where recovery begins to look for newer ones
  XLogRecPtr redo;
  bool of_writer;
};

Control ReadControl() {
  bool checked = false;  // the postmaster has read the same file, and refused a wrong checksum
  ControlFileData* file = get_controlfile(DataDir, &checked);
  const Control control = {
      std::max(file->checkPointCopy.ThisTimeLineID, file->minRecoveryPointTLI),
      file->checkPointCopy.redo,
      file->state != DB_IN_ARCHIVE_RECOVERY && file->state != DB_SHUTDOWNED_IN_RECOVERY};
  pfree(file);
  return control;
}

Status MarkAsDoubtful(const std::string& mark_file, identity::Mark mark, uint32_t timeline) {
  mark.restored = "it is not known who began timeline " + std::to_string(timeline);
  ereport(LOG, (errmsg("pgquorum: this data directory is not accepted for quorum: %s",
                       mark.restored.c_str())));
  return identity::Save(mark_file, mark);
}

// Oldest first, `newest` itself last.
std::vector<TimelineSwitch> HistoryOf(TimeLineID newest) {
  List* entries = readTimeLineHistory(newest);
  std::vector<TimelineSwitch> history;
  for (int i = list_length(entries); i-- > 0;) {
    const auto* entry = static_cast<const TimeLineHistoryEntry*>(list_nth(entries, i));
    history.push_back({failover::Timeline(entry->tli), failover::Lsn(entry->end)});
  }
  list_free_deep(entries);
  return history;
}

// The files of `timelines` hold every record from `redo` to the end of the last of them.
bool ReachesItsEnd(std::span<const TimelineSwitch> timelines, XLogRecPtr redo) {
  const XLogRecPtr end = timelines.back().end.value();
  pg::WalFiles files(timelines);
  XLogReaderState* reader = files.reader();
  XLogBeginRead(reader, redo);
  char* error = nullptr;
  while (XLogReadRecord(reader, &error) != nullptr) {
    if (reader->EndRecPtr >= end) {
      return reader->EndRecPtr == end;
    }
  }
  return false;
}

std::string SegmentPath(failover::Timeline timeline, XLogSegNo segment) {
  char path[MAXPGPATH];
  XLogFilePath(path, timeline.value(), segment, wal_segment_size);
  return path;
}

Result<std::string> Beginning(const std::string& path, std::size_t size) {
  Result<std::unique_ptr<File>> file = PosixFileSystem().Open(path, OpenMode::kRead);
  std::string bytes(size, '\0');
  Status read = file.ok() ? file.value()->Read(0, bytes.data(), size).status() : file.status();
  return read.ok() ? Result<std::string>(std::move(bytes)) : read;
}

Status CompleteFirstSegment(std::span<const TimelineSwitch> ancestors, failover::Timeline timeline,
                            XLogRecPtr redo) {
  const auto size = static_cast<std::size_t>(wal_segment_size);
  const XLogRecPtr fork = ancestors.back().end.value();
  const std::string path = SegmentPath(timeline, fork / size);
  const std::string parent_path = SegmentPath(ancestors.back().timeline, fork / size);
  if (fork <= redo || !identity::FileExists(path) || !identity::FileExists(parent_path)) {
    return Status::Ok();
  }
  Result<std::string> wanted = Beginning(parent_path, fork % size);
  Result<std::string> there = Beginning(path, fork % size);
  if (!wanted.ok() || !there.ok()) {
    return wanted.ok() ? there.status() : wanted.status();
  }
  // Where they differ the parent's may be the wrong one: a recycled file that was never written.
  if (wanted.value() == there.value() || !ReachesItsEnd(ancestors, redo)) {
    return Status::Ok();
  }
  ereport(LOG,
          (errmsg("pgquorum: completing \"%s\" from \"%s\"", path.c_str(), parent_path.c_str())));
  Result<std::unique_ptr<File>> file = PosixFileSystem().Open(path, OpenMode::kReadWrite);
  return file.ok() ? file.value()->WriteDurably(0, wanted.value()) : file.status();
}

Status JudgeTimelines(const Control& control, TimeLineID newest, const std::string& state_directory,
                      bool repair_failed) {
  const std::string file = state_directory + "/" + identity::kTimelinesFile;
  const std::string mark_file = state_directory + "/" + identity::kMarkFile;
  const auto before = identity::LoadIfThere<identity::Timelines>(file);
  const Result<identity::Mark> mark = identity::Load<identity::Mark>(mark_file);
  if (!before.ok() || !mark.ok()) {
    return Status::Ok();  // the worker finds the same, and keeps the node closed
  }
  identity::Timelines timelines = before.value().value_or(identity::Timelines());
  if (identity::FileExists(BACKUP_LABEL_FILE)) {
    timelines.judged = 0;  // a copy: the traces are of another server's life
  }
  const identity::Origin origin =
      timelines.Judge({.newest = newest,
                       .wrote_on = control.of_writer && !repair_failed ? control.timeline : 0,
                       .standby_signal = identity::FileExists(STANDBY_SIGNAL_FILE),
                       .marked = mark.value().timeline});
  Status status;
  if (origin == identity::Origin::kDoubtful) {
    status = MarkAsDoubtful(mark_file, mark.value(), timelines.foreign);
  } else if (origin == identity::Origin::kByHand) {
    ereport(LOG, (errmsg("pgquorum: ignoring timeline %u, which was created by a manual promotion",
                         timelines.foreign)));
  }
  if (status.ok() && timelines != before.value()) {
    status = identity::Save(file, timelines);
  }
  // Where nothing was found a full disk keeps no server down: the next boot judges the same again.
  return origin == identity::Origin::kAccountedFor ? Status::Ok() : status;
}

// Removes segments of timelines that are newer than every history file. pg_rewind keeps such a file
// (filemap.c, keepwal), and a promotion makes one before its history. Recovery cannot reach them
// now, but would replay them once the cluster has begun a timeline with that id.
Status RemoveOrphanedSegments(TimeLineID newest) {
  const Result<std::vector<std::string>> names = PosixFileSystem().List(XLOGDIR);
  if (!names.ok()) {
    return names.status();
  }
  for (const std::string& name : names.value()) {
    TimeLineID timeline = 0;
    XLogSegNo segment = 0;
    if (IsXLogFileName(name.c_str())) {
      XLogFromFileName(name.c_str(), &timeline, &segment, wal_segment_size);
    }
    if (timeline <= newest || existsTimeLineHistory(timeline)) {
      continue;
    }
    const std::string path = SegmentPath(failover::Timeline(timeline), segment);
    ereport(LOG,
            (errmsg("pgquorum: removing \"%s\", whose timeline has no history", path.c_str())));
    if (Status removed = identity::RemoveFileDurably(path); !removed.ok()) {
      return removed;
    }
  }
  return Status::Ok();
}

// A new timeline's first segment begins with a copy of its parent's WAL, and recovery reads only
// the newest file of a segment. A standby that died while it received that copy would come back
// without WAL that it has acknowledged, and still has in the parent's file: this completes the
// copy.
Status CompleteFirstSegments(const Control& control, TimeLineID newest) {
  if (identity::FileExists(BACKUP_LABEL_FILE)) {
    return Status::Ok();  // nothing was received since the copy was made
  }
  const std::vector<TimelineSwitch> history = HistoryOf(newest);
  Status status;
  for (std::size_t i = 1; i < history.size() && status.ok(); ++i) {
    status = CompleteFirstSegment(std::span(history).first(i), history[i].timeline, control.redo);
  }
  return status;
}

bool IsCheckpointRecord(XLogReaderState* reader) {
  const int info = XLogRecGetInfo(reader) & ~XLR_INFO_MASK;
  return XLogRecGetRmid(reader) == RM_XLOG_ID &&
         (info == XLOG_CHECKPOINT_SHUTDOWN || info == XLOG_CHECKPOINT_ONLINE);
}

// The end of the last record. Invalid if another checkpoint follows the control file's: replay
// might begin there after the rewind, though the pages changed before it are not on disk.
XLogRecPtr EndOfWalAfterLastCheckpoint(const ControlFileData& control) {
  const std::vector<TimelineSwitch> history = HistoryOf(control.checkPointCopy.ThisTimeLineID);
  pg::WalFiles files(history);
  XLogReaderState* reader = files.reader();
  XLogBeginRead(reader, control.checkPoint);
  XLogRecPtr end = InvalidXLogRecPtr;
  char* error = nullptr;
  while (XLogReadRecord(reader, &error) != nullptr) {
    if (IsCheckpointRecord(reader) != (end == InvalidXLogRecPtr)) {
      return InvalidXLogRecPtr;
    }
    end = reader->EndRecPtr;
  }
  // Without a complaint about a record, a page could not be read and more WAL may follow.
  return error != nullptr && !files.failed() ? end : InvalidXLogRecPtr;
}

}  // namespace

Status AccountForLastLife(const std::string& state_directory, bool repair_failed) {
  const Control control = ReadControl();
  const TimeLineID newest = findNewestTimeLine(control.timeline);
  Status status = JudgeTimelines(control, newest, state_directory, repair_failed);
  if (status.ok()) {
    status = CompleteFirstSegments(control, newest);
  }
  return status.ok() ? RemoveOrphanedSegments(newest) : status;
}

bool SkipCrashRecovery() {
  bool intact = false;
  ControlFileData* control = get_controlfile(DataDir, &intact);
  // PostgreSQL 15's pg_rewind takes the checkpoint's timeline for the last one.
  const TimeLineID timeline = control->checkPointCopy.ThisTimeLineID;
  const bool simple = intact && !identity::FileExists(BACKUP_LABEL_FILE) &&
                      control->backupStartPoint == InvalidXLogRecPtr &&
                      control->minRecoveryPointTLI <= timeline &&
                      findNewestTimeLine(timeline) == timeline;
  const XLogRecPtr end = simple ? EndOfWalAfterLastCheckpoint(*control) : InvalidXLogRecPtr;
  const bool skips = end != InvalidXLogRecPtr && end >= control->minRecoveryPoint;
  if (skips) {
    control->state = DB_SHUTDOWNED_IN_RECOVERY;
    control->minRecoveryPoint = end;
    control->minRecoveryPointTLI = timeline;
    update_controlfile(DataDir, control, true);
    ereport(LOG, (errmsg("pgquorum: the WAL ends at %X/%X; rewinding without crash recovery",
                         static_cast<uint32>(end >> 32), static_cast<uint32>(end))));
  }
  pfree(control);
  return skips;
}

void KeepChecksumsOff() {
  bool intact = false;
  ControlFileData* control = get_controlfile(DataDir, &intact);
  if (intact && control->data_checksum_version != 0 && !DataChecksumsEnabled()) {
    control->data_checksum_version = 0;
    update_controlfile(DataDir, control, false);  // it is synced with the rest of the rewind
    ereport(LOG, (errmsg("pgquorum: data checksums stay off, although the source has them")));
  }
  pfree(control);
}

}  // namespace pgquorum::boot
