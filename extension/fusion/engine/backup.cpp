#include "extension/fusion/engine/backup.h"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <string>
#include <system_error>

#include "base/storage/errors.h"
#include "cachefusion/service/cluster_backup.h"
#include "cachefusion/service/shipment.h"
#include "extension/fusion/engine/data_copy.h"
#include "extension/fusion/engine/open_storage.h"
#include "extension/fusion/engine/settings.h"
#include "extension/fusion/instance/catalog_changes.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "catalog/pg_control.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "replication/message.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/lwlock.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/pg_lsn.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"
}

#include "extension/fusion/engine/owned.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat_replication.h"
#include "pgcommon/guc.h"

namespace pgquorum::fusion::server {
namespace {

namespace files = std::filesystem;

constexpr std::size_t kControlFileBytes = PG_CONTROL_FILE_SIZE;

Status InvalidDirectory(const std::string& directory, const char* why) {
  return Status::Error("22023", "cannot make a backup in \"" + directory + "\": " + why);
}

bool Within(const std::string& path, const std::string& directory) {
  std::error_code error;
  files::path inner = files::weakly_canonical(path, error);
  files::path outer = files::weakly_canonical(directory, error);
  auto rest = std::mismatch(outer.begin(), outer.end(), inner.begin(), inner.end());
  return rest.first == outer.end();
}

// What a backup holds on to until it has ended, well or not.
struct Backup {
  explicit Backup(const char* directory)
      : target(files::path(directory).lexically_normal().string()),
        partial(target + ".partial"),
        data(Memory()->backup.data) {}

  // Also when the session's transaction fails or the session ends: the memory context calls it.
  ~Backup() {
    if (starts) {
      do_pg_abort_backup(0, BoolGetDatum(false));  // nothing, when it has been stopped
    }
    storage.reset();
    if (made) {
      std::error_code ignored;  // what is left is called partial
      files::remove_all(partial, ignored);
    }
    if (ours) {
      Memory()->backup.pid.store(0);
    }
  }

  std::string In(const char* name) const { return JoinPath(partial, name); }

  std::string target;
  std::string partial;
  DataCopy data;
  std::unique_ptr<OnlineBackup> storage;
  StorageIdentity identity;
  // Not when the session has a backup of its own under way, which starting ours will refuse.
  bool starts = get_backup_status() == SESSION_BACKUP_NONE;
  bool ours = false;  // the place in shared memory
  bool made = false;  // the directory
};

Status Claim(Backup& backup) {
  BackupProgress& progress = Memory()->backup;
  int32_t nobody = 0;
  if (!progress.pid.compare_exchange_strong(nobody, MyProcPid)) {
    return Status::Error(kErrInUse, "another backup is in progress")
        .WithDetail("Process " + std::to_string(nobody) + " makes it.");
  }
  backup.ours = true;
  progress.phase.store(BackupPhase::kStarting);
  progress.begun_at.store(GetCurrentTimestamp());
  for (std::atomic<uint64_t>* count :
       {&progress.data.bytes, &progress.data.total_bytes, &progress.storage.bytes,
        &progress.storage.total_bytes, &progress.storage.pages, &progress.storage.read_again,
        &progress.storage.redo_bytes}) {
    count->store(0);
  }
  return Status::Ok();
}

Status MakeDirectories(Backup& backup) {
  if (!files::path(backup.target).is_absolute()) {
    return InvalidDirectory(backup.target, "the path is not absolute");
  }
  if (Within(backup.target, DataDir) || Within(backup.target, Directory())) {
    return InvalidDirectory(backup.target, "it is inside a directory being backed up");
  }
  std::error_code error;
  if (files::exists(backup.target, error) && !files::is_empty(backup.target, error)) {
    return InvalidDirectory(backup.target, "it is not empty");
  }
  if (files::exists(backup.partial, error)) {
    return Status::Error("58P02", "\"" + backup.partial + "\" exists")
        .WithHint("It may be left over from a crash during a backup. Remove it.");
  }
  if (!files::create_directory(backup.partial, error)) {
    return Status::Error(
        kErrIo, "could not make the directory \"" + backup.partial + "\": " + error.message());
  }
  backup.made = true;
  Status status = PosixFileSystem().MakeDirectory(backup.In("storage"));
  return status.ok() ? PosixFileSystem().MakeDirectory(backup.In("data")) : status;
}

// One row of texts, in the caller's memory context.
void Ask(const char* statement, int columns, char** values) {
  MemoryContext caller = CurrentMemoryContext;
  SPI_connect();
  if (SPI_execute(statement, false, 0) != SPI_OK_SELECT || SPI_processed > 1) {
    elog(ERROR, "unexpected result of \"%s\"", statement);
  }
  for (int i = 0; i < columns && SPI_processed == 1; ++i) {
    char* value = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, i + 1);
    values[i] = value == nullptr ? nullptr : MemoryContextStrdup(caller, value);
  }
  SPI_finish();
}

// The server keeps its write-ahead log from here on, for this session.
char* HoldLog() {
  char* name = psprintf("pgquorum_fusion_backup_%d", MyProcPid);
  char* unused = nullptr;
  Ask(psprintf("SELECT pg_catalog.pg_drop_replication_slot(slot_name) "
               "FROM pg_catalog.pg_replication_slots WHERE slot_name OPERATOR(pg_catalog.=) '%s'",
               name),
      1, &unused);
  Ask(psprintf("SELECT pg_catalog.pg_create_physical_replication_slot('%s', true, true)", name), 1,
      &unused);
  return name;
}

XLogRecPtr StartBackup() {
  char* position = nullptr;
  Ask("SELECT pg_catalog.pg_backup_start('pgquorum fusion backup', true)", 1, &position);
  return DatumGetLSN(DirectFunctionCall1(pg_lsn_in, CStringGetDatum(position)));
}

// Its advice to see to the write-ahead log is not for the caller: that is copied below.
void StopBackup(char** label, char** tablespaces) {
  int level = NewGUCNestLevel();
  set_config_option("client_min_messages", "error", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE,
                    true, 0, false);
  char* values[2] = {nullptr, nullptr};
  Ask("SELECT labelfile, spcmapfile FROM pg_catalog.pg_backup_stop(false)", 2, values);
  AtEOXact_GUC(true, level);
  *label = values[0];
  *tablespaces = values[1];
}

template <typename F>
void Repeat(F step) {
  while (pg::Boundary([&]() -> Result<bool> { return step(); })) {
    CHECK_FOR_INTERRUPTS();
  }
}

// Until it says that it has succeeded.
template <typename F>
void Retry(F attempt) {
  constexpr int kPauseMs = 10;
  for (int waited = 0; !pg::Boundary([&]() -> Result<bool> { return attempt(); });
       waited += kPauseMs) {
    if (waited > guc::fusion_transfer_timeout) {
      ereport(ERROR, (errcode(MAKE_SQLSTATE('R', 'X', '3', '0', '3')),
                      errmsg("timed out waiting for a moment in which no fusion table is dropped"),
                      errhint("system.fusion_check(true) finishes an interrupted drop.")));
    }
    WaitLatch(MyLatch, WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kPauseMs, PG_WAIT_EXTENSION);
    CHECK_FOR_INTERRUPTS();
  }
}

Status MakeStorageBackup(Backup& backup, Storage& storage) {
  BackupCounters& counters = Memory()->backup.storage;
  if (!IsInstance()) {
    backup.storage = std::make_unique<StorageBackup>(StorageFileSystem(), storage, Directory(),
                                                     backup.In("storage"), kThisInstance,
                                                     Sizes().redo_file_bytes, counters);
    return Status::Ok();
  }
  Result<Roster> roster = AppliedRoster();
  if (roster.ok()) {
    backup.storage = std::make_unique<ClusterBackup>(
        ClusterBackup::Instance{storage, Files(), SegmentFiles(), Client(), ServerWaits()},
        roster.value(), backup.In("storage"), counters);
  }
  return roster.status();
}

// Its writers hold this lock, so it is never half of one and half of another.
void CopyControlFile(Backup& backup) {
  LWLockAcquire(ControlFileLock, LW_SHARED);
  pg::Boundary([&]() -> Status {
    return CopyBeginning(JoinPath(DataDir, XLOG_CONTROL_FILE),
                         JoinPath(backup.In("data"), XLOG_CONTROL_FILE), kControlFileBytes,
                         kControlFileBytes);
  });
  LWLockRelease(ControlFileLock);
}

void CopyDataDirectory(Backup& backup) {
  Memory()->backup.phase.store(BackupPhase::kData);
  pg::Boundary([&]() -> Status {
    return backup.data.Begin(DataDir, backup.In("data"), backup.In("tablespaces"), kMarker);
  });
  Repeat([&] { return backup.data.Step(); });
  CopyControlFile(backup);
  char* label = nullptr;
  char* tablespaces = nullptr;
  StopBackup(&label, &tablespaces);
  pg::Boundary([&]() -> Status {
    std::string data = backup.In("data");
    Status status = WriteAtomically(PosixFileSystem(), data, BACKUP_LABEL_FILE, label);
    return status.ok() && tablespaces != nullptr && tablespaces[0] != '\0'
               ? WriteAtomically(PosixFileSystem(), data, TABLESPACE_MAP, tablespaces)
               : status;
  });
}

// Returns the moment that the backup shows.
XLogRecPtr CopyStorage(Backup& backup) {
  Memory()->backup.phase.store(BackupPhase::kStorage);
  pg::Boundary([&]() -> Status {
    Result<uint64_t> id = DrawStorageId();
    if (!id.ok()) {
      return id.status();
    }
    backup.identity.storage_id = id.value();
    return MakeStorageBackup(backup, Attached()->storage);
  });
  Retry([&] { return backup.storage->Begin(backup.identity.storage_id); });
  Repeat([&] { return backup.storage->Step(); });
  Memory()->backup.phase.store(BackupPhase::kRedo);
  XLogRecPtr cut = InvalidXLogRecPtr;
  Retry([&] { return backup.storage->Cut([&] { cut = GetXLogInsertRecPtr(); }); });
  // Everything before the cut is durable when this record, behind it, is.
  XLogFlush(compat::LogMessage("pgquorum", "", 0, false));
  Repeat([&] { return backup.storage->Step(); });
  return cut;
}

// From the backup's start to the cut, and nothing behind: there its recovery ends.
void CopyLog(Backup& backup, XLogRecPtr start, XLogRecPtr cut, TimeLineID timeline) {
  XLogSegNo last;
  XLByteToPrevSeg(cut, last, wal_segment_size);
  XLogSegNo segment;
  for (XLByteToSeg(start, segment, wal_segment_size); segment <= last; ++segment) {
    char name[MAXFNAMELEN];
    XLogFileName(name, timeline, segment, wal_segment_size);
    uint64_t size = static_cast<uint64_t>(wal_segment_size);
    uint64_t length = std::min<uint64_t>(size, cut - segment * size);
    pg::Boundary([&]() -> Status {
      std::string log = JoinPath(backup.In("data"), XLOGDIR);
      Status status = CopyBeginning(JoinPath(JoinPath(DataDir, XLOGDIR), name), JoinPath(log, name),
                                    length, size);
      // The server that was copied archives them, not the one that begins with them.
      return status.ok() && length == size
                 ? WriteAtomically(PosixFileSystem(), JoinPath(log, "archive_status"),
                                   std::string(name) + ".done", "")
                 : status;
    });
    CHECK_FOR_INTERRUPTS();
  }
}

void Finish(Backup& backup, XLogRecPtr cut, TimeLineID timeline) {
  backup.identity.system_identifier = GetSystemIdentifier();
  backup.identity.catalog_position = cut;
  backup.identity.catalog_timeline = timeline;
  pg::Boundary([&]() -> Status {
    Status status = backup.storage->Finish(backup.identity);
    Result<ControlState> control =
        status.ok() ? ReadControl(PosixFileSystem(), backup.In("storage"), kThisInstance) : status;
    status = control.ok()
                 ? WriteMarker(backup.In("data"), {backup.identity.storage_id, Incarnation(),
                                                   control.value().incarnation})
                 : control.status();
    if (status.ok()) {
      status = backup.data.SyncDirectories();
    }
    if (status.ok()) {
      status = PosixFileSystem().SyncDirectory(backup.partial);
    }
    if (status.ok()) {
      status = PosixFileSystem().Rename(backup.partial, backup.target);
    }
    if (!status.ok()) {
      return status;
    }
    backup.made = false;
    return PosixFileSystem().SyncDirectory(files::path(backup.target).parent_path().string());
  });
}

}  // namespace

void RemoveStagedStorage() {
  pg::Boundary([] {
    std::error_code ignored;  // the next staging fails on what is left
    files::remove_all(JoinPath(DataDir, kStagedDirectory), ignored);
    files::remove_all(JoinPath(DataDir, kStagedDirectory) + ".partial", ignored);
  });
}

void StageStorage() {
  Use();
  OwnCatalogs();
  const uint64_t chain = IsInstance() ? Member().roster.chain.load() : 0;
  if (chain == 0) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("no backup repository is configured")));
  }
  // It outlives the call, so no other backup begins before this session has removed its copy.
  const char* directory = psprintf("%s/%s", DataDir, kStagedDirectory);
  auto* backup = NewIn<Backup>(TopMemoryContext, directory);
  pg::Boundary([&] { return Claim(*backup); });
  before_shmem_exit(
      [](int, Datum) {
        RemoveStagedStorage();
        Memory()->backup.pid.store(0);
      },
      0);
  RemoveStagedStorage();
  pg::Boundary([&] {
    const Status made = PosixFileSystem().MakeDirectory(backup->partial);
    return made.ok() ? PosixFileSystem().MakeDirectory(backup->In("storage")) : made;
  });
  const XLogRecPtr lsn = CopyStorage(*backup);
  pg::Boundary([&] {
    backup->storage->Release();
    ClusterCut cut = static_cast<ClusterBackup&>(*backup->storage).cut();
    backup->storage.reset();
    cut.lsn = lsn;
    cut.chain = chain;
    Status status = WriteAtomically(PosixFileSystem(), backup->In("storage"), kStagedCutName,
                                    EncodeShipment(cut));
    status = status.ok() ? PosixFileSystem().Rename(backup->In("storage"), backup->target) : status;
    rmdir(backup->partial.c_str());
    return status;
  });
  Memory()->backup.phase.store(BackupPhase::kData);
}

BackupResult MakeBackup(const char* directory) {
  Use();
  OwnCatalogs();
  auto* backup = NewIn<Backup>(CurrentMemoryContext, directory);
  pg::Boundary([&] { return Claim(*backup); });
  pg::Boundary([&] { return MakeDirectories(*backup); });
  char* slot = HoldLog();
  XLogRecPtr start = StartBackup();
  CopyDataDirectory(*backup);
  XLogRecPtr cut = CopyStorage(*backup);
  TimeLineID timeline = GetWALInsertionTimeLine();
  CopyLog(*backup, start, cut, timeline);
  char* unused = nullptr;
  Ask(psprintf("SELECT pg_catalog.pg_drop_replication_slot('%s')", slot), 1, &unused);
  Finish(*backup, cut, timeline);
  const BackupProgress& progress = Memory()->backup;
  BackupResult result = {cut,
                         progress.data.bytes.load() + progress.storage.bytes.load() +
                             progress.storage.redo_bytes.load(),
                         progress.storage.pages.load()};
  backup->ours = false;
  Memory()->backup.pid.store(0);
  return result;
}

}  // namespace pgquorum::fusion::server
