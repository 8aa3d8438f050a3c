#include "extension/fusion/engine/open_storage.h"

#include <unistd.h>

#include <cinttypes>
#include <cstdio>
#include <cstdlib>

#include "base/storage/errors.h"
#include "base/storage/file.h"
#include "cachefusion/storage/locations.h"
#include "extension/fusion/engine/settings.h"
#include "extension/fusion/engine/storage_lock.h"
#include "extension/fusion/engine/vote.h"

extern "C" {
#include "access/timeline.h"
#include "access/transam.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/lwlock.h"
#include "utils/timestamp.h"
}

#include "pgcommon/compat.h"
#include "pgcommon/guard.h"
#include "pgcommon/guc.h"

namespace pgquorum::fusion::server {
namespace {

struct Position {
  TimeLineID timeline = 0;
  XLogRecPtr lsn = InvalidXLogRecPtr;
};

Position Now() {
  Position now;
  now.lsn = GetFlushRecPtr(&now.timeline);
  return now;
}

constexpr char kMarkerHint[] =
    "If this data directory and the storage belong together, remove the file pgquorum_fusion from "
    "the data directory.";

Result<Marker> ReadMarker() {
  Result<std::string> text = ReadWhole(PosixFileSystem(), JoinPath(DataDir, kMarker), 64);
  if (!text.ok()) {
    return text.status().sqlstate() == kErrFileMissing ? Result<Marker>(Marker()) : text.status();
  }
  Marker marker;
  uint64_t before = 0;
  uint64_t begun = 0;
  // Without the second half: of a version that noted the storage alone.
  int fields = sscanf(text.value().c_str(), "%16" SCNx64 " %" SCNu64 " %" SCNu64,
                      &marker.storage_id, &before, &begun);
  marker.before = Incarnation(before);
  marker.begun = Incarnation(begun);
  return (fields == 1 || fields == 3) && marker.storage_id != 0
             ? Result<Marker>(marker)
             : Status::Error(kErrDamaged, std::string("file \"") + kMarker +
                                              "\" of the data directory is damaged")
                   .WithHint(kMarkerHint);
}

Status Foreign(std::string detail, std::string hint) {
  return Status::Error(kErrForeignStorage, "the fusion storage does not belong to this server")
      .WithDetail(std::move(detail))
      .WithHint(std::move(hint));
}

Status CheckIdentity(const StorageIdentity& identity) {
  if (identity.system_identifier != GetSystemIdentifier()) {
    return Foreign("It was made by a server with another system identifier.",
                   "Set pgquorum.fusion_storage to this server's own directory.");
  }
  if (IsInstance()) {
    // Becoming a member has begun a timeline.
    Result<bool> known = HistoryIncludes(identity.catalog_timeline, identity.catalog_position);
    return !known.ok() || known.value()
               ? known.status()
               : Foreign("The storage has seen system catalogs that this server lacks.",
                         "Make the server that used it last the first node of the cluster.");
  }
  if (identity.cluster_id != 0) {
    return Foreign("It belongs to a cluster, and this server is no member.",
                   "Read its tables through a member of that cluster, or restore a backup of it.");
  }
  Position now = Now();
  // On another timeline numbers of transactions may have been given out a second time, so the
  // commit log could not say what became of those that the storage prepared with it.
  if (identity.catalog_timeline != now.timeline) {
    return Foreign("It was used last on timeline " + std::to_string(identity.catalog_timeline) +
                       ", this server is on " + std::to_string(now.timeline) + ".",
                   "Only members of a cluster take a fusion storage over; open it on the server "
                   "that used it last.");
  }
  if (now.lsn < identity.catalog_position) {
    return Foreign(
        "The storage has seen newer system catalogs than this server has: the server was restored "
        "or rewound.",
        "Open it on the server that used it last.");
  }
  return Status::Ok();
}

Result<Locations> WantedLocations() {
  return ParseLocations(Directory(), guc::ocr_location, guc::voting_disk_location);
}

Result<StorageIdentity> MakeStorage() {
  std::string directory = Directory();
  Result<std::vector<std::string>> names = PosixFileSystem().List(directory);
  if (!names.ok()) {
    return names.status();
  }
  for (const std::string& name : names.value()) {
    if (name != kLockName && name != kLocationsName && name != ControlName(kThisInstance) &&
        name != DoubleWriteName(kThisInstance)) {
      return Status::Error(kErrForeignStorage,
                           "pgquorum.fusion_storage is neither a fusion storage nor empty")
          .WithDetail("It holds \"" + name + "\".")
          .WithHint("Set it to an empty directory, which becomes a new storage.");
    }
  }
  StorageIdentity identity;
  Position now = Now();
  identity.system_identifier = GetSystemIdentifier();
  identity.catalog_position = now.lsn;
  identity.catalog_timeline = now.timeline;
  Result<uint64_t> id = DrawStorageId();
  if (!id.ok()) {
    return id.status();
  }
  identity.storage_id = id.value();
  const Result<Locations> locations = WantedLocations();
  Status made = locations.ok() ? WriteLocations(PosixFileSystem(), directory, locations.value())
                               : locations.status();
  made = made.ok() ? CreateStorage(PosixFileSystem(), directory, identity, kThisInstance) : made;
  return made.ok() ? Result<StorageIdentity>(identity) : made;
}

// Neither the data directory nor the storage has been exchanged or put back alone.
Status CheckPair(const Marker& marker, const StorageIdentity& identity) {
  constexpr char kSamePair[] =
      "Data directory and storage belong together: restore both from the same backup. If they do, "
      "the file pgquorum_fusion in the data directory is damaged: remove it.";
  if (marker.storage_id == 0) {
    return Status::Ok();
  }
  if (marker.storage_id != identity.storage_id) {
    return Foreign("It is not the storage that this server used last.", kSamePair);
  }
  Result<ControlState> control = ReadControl(PosixFileSystem(), Directory(), kThisInstance);
  if (!control.ok()) {
    return control.status();
  }
  Incarnation last = control.value().incarnation;
  if (marker.begun.value() == 0 || last == marker.begun || last == marker.before) {
    return Status::Ok();
  }
  return Foreign(last < marker.begun ? "It is older than the storage this server used last: it was "
                                       "restored without the data directory."
                                     : "It has since been used with a different data directory: "
                                       "the data directory was restored without the storage.",
                 kSamePair);
}

Result<Marker> Identify() {
  Result<Marker> marker = ReadMarker();
  if (!marker.ok()) {
    return marker;
  }
  Result<StorageIdentity> identity = ReadIdentity(PosixFileSystem(), Directory());
  if (!identity.ok() && identity.status().sqlstate() == kErrFileMissing) {
    if (marker.value().storage_id != 0) {
      return Foreign(
          "The directory holds no storage, but this server has had one: " +
              identity.status().message() + ".",
          MissingRegistryHint() +
              " To start a new one and permanently discard the data of all fusion tables, remove "
              "the file pgquorum_fusion from the data directory.");
    }
    identity = MakeStorage();
  }
  if (!identity.ok()) {
    return identity.status();
  }
  Status status = CheckIdentity(identity.value());
  if (status.ok()) {
    status = CheckInstanceFiles(PosixFileSystem(), Directory());
  }
  if (status.ok()) {
    status = CheckPair(marker.value(), identity.value());
  }
  marker.value().storage_id = identity.value().storage_id;
  return status.ok() ? marker : status;
}

// Before the new thread begins, so that the marker names the storage's latest one at any moment.
Status NoteOpening(const Marker& marker, Incarnation begun) {
  Result<ControlState> control = ReadControl(PosixFileSystem(), Directory(), kThisInstance);
  return control.ok()
             ? WriteMarker(DataDir, {marker.storage_id, control.value().incarnation, begun})
             : control.status();
}

// The backup of a cluster has transactions of all its instances. Their control files stay as they
// are, for a later cluster to go on with their numbers.
Result<Transactions::Resolution> ResolveAll(Engine& engine, uint64_t oldest_unresolved) {
  Result<Transactions::Resolution> own = engine.transactions.Resolve(oldest_unresolved, Decided);
  Result<std::map<InstanceId, ControlState>> controls =
      own.ok() ? ReadControls(Files()) : own.status();
  if (!controls.ok()) {
    return controls.status();
  }
  controls.value().erase(kThisInstance);
  for (const auto& [instance, control] : controls.value()) {
    Transactions theirs(engine.storage, instance, {}, 0);
    Status status =
        theirs.Resolve(control.oldest_unresolved, control.next_transaction, Decided).status();
    if (!status.ok()) {
      return status;
    }
  }
  return own;
}

void Report(const RecoveryReport& report, const Transactions::Resolution& resolution,
            int64_t begun) {
  SharedMemory& memory = *Memory();
  memory.opened_at = GetCurrentTimestamp();
  memory.recovery_us = memory.opened_at - begun;
  memory.recovery_records = report.records;
  memory.recovery_applied = report.applied;
  memory.recovery_bytes = report.redo_bytes;
  memory.recovery_torn_pages = report.torn_pages;
  memory.recovery_committed = resolution.committed;
  memory.recovery_aborted = resolution.aborted;
}

}  // namespace

Result<bool> Decided(uint64_t external) {
  FullTransactionId id = FullTransactionIdFromU64(external);
  FullTransactionId next = ReadNextFullTransactionId();
  TransactionId xid = XidFromFullTransactionId(id);
  if (IsInstance() && !FullTransactionIdPrecedes(id, next)) {
    return false;  // a failover without a quorum has lost the whole transaction
  }
  if (!FullTransactionIdPrecedes(id, next) ||
      U64FromFullTransactionId(next) - external > UINT32_MAX / 2 ||
      TransactionIdPrecedes(xid, compat::TransactionVariables().oldestClogXid)) {
    return Status::Error(kErrForeignStorage,
                         "could not determine the outcome of a fusion transaction")
        .WithDetail("The server's commit log does not reach transaction " +
                    std::to_string(external) + ".")
        .WithHint(
            "The server's data directory is not the one that the storage was used with last.");
  }
  bool committed = false;
  Status status = pg::Try([&] { committed = TransactionIdDidCommit(xid); });
  return status.ok() ? Result<bool>(committed) : status;
}

Result<bool> HistoryIncludes(uint32_t timeline, uint64_t lsn) {
  const Position now = Now();
  bool includes = timeline == now.timeline && lsn <= now.lsn;
  Status read = timeline >= now.timeline ? Status::Ok() : pg::Try([&] {
    List* history = readTimeLineHistory(now.timeline);
    includes = tliInHistory(timeline, history) && lsn <= tliSwitchPoint(timeline, history, nullptr);
    list_free_deep(history);
  });
  return read.ok() ? Result<bool>(includes) : read;
}

// No error: a restored copy has its origin's settings, and the usual names.
void WarnOfOtherLocations() {
  const Result<Locations> wanted = WantedLocations();
  const Result<Locations> present = ReadLocations(PosixFileSystem(), Directory());
  if (present.ok() &&
      !(wanted.ok() && (wanted.value() == Locations() || wanted.value() == present.value()))) {
    ereport(WARNING, (errmsg("ocr_location and voting_disk_location apply only to a new storage"),
                      errdetail("This one keeps its files \"%s\" and \"%s\".",
                                present.value().registry.c_str(), present.value().votes.c_str())));
  }
}

std::string MissingRegistryHint() {
  const std::string hint = "Check pgquorum.fusion_storage, and that the storage is mounted. ";
  const Result<Locations> wanted = WantedLocations();
  const auto exists = [](std::string_view name) {
    return access(JoinPath(Directory(), name).c_str(), F_OK) == 0;
  };
  return wanted.ok() && exists(wanted.value().registry)
             ? hint + "It lacks the file \"locations\". " + kLocationsHint
             : hint + "If only that file is lost, put it back or restore a backup.";
}

Status RepairRegistryHere() {
  const Result<RepairedFiles> repaired = RepairRegistry(StorageFileSystem(), Directory());
  if (repaired.ok()) {
    ReportRepairs(repaired.value());
  }
  return repaired.status();
}

Result<StorageIdentity> IdentifyStorage() {
  Result<Marker> marker = Identify();
  return marker.ok() ? ReadIdentity(PosixFileSystem(), Directory()) : marker.status();
}

Status OpenStorage(Engine& engine) {
  Status status = LockAsServer(Directory(), false);
  if (!status.ok()) {
    return status;
  }
  Result<Marker> marker = Identify();
  if (!marker.ok()) {
    return marker.status();
  }
  WarnOfOtherLocations();
  status = TakePlace();
  if (!status.ok()) {
    return status;
  }
  status = RepairRegistryHere();
  if (!status.ok()) {
    return status;
  }
  int64_t begun = GetCurrentTimestamp();
  RecoveryOptions options;
  options.segment_files = &SegmentFiles();
  RecoveryCounters& counters = Memory()->recovery;
  counters.redo_bytes.store(0);
  counters.redo_total.store(0);
  counters.pages_written.store(0);
  options.counters = &counters;
  Result<RecoveryReport> report = Recover(StorageFileSystem(), Directory(), kThisInstance, options);
  counters.phase.store(RecoveryPhase::kNone);
  if (!report.ok()) {
    return report.status();
  }
  ReportRepairs(report.value().repaired);
  Incarnation thread = report.value().control.incarnation;
  status = NoteOpening(marker.value(), thread);
  if (!status.ok()) {
    return status;
  }
  status = engine.storage.Open(report.value().control);
  if (!status.ok()) {
    engine.storage.shared().redo.broken.store(1);
    return status;
  }
  // The gate is open, but nobody passes before the state says so.
  Result<Transactions::Resolution> resolution =
      ResolveAll(engine, report.value().control.oldest_unresolved);
  if (!resolution.ok()) {
    engine.storage.shared().redo.broken.store(1);
    return resolution.status();
  }
  Report(report.value(), resolution.value(), begun);
  status = engine.storage.Retry([&] {
    return WriteMarker(DataDir, {marker.value().storage_id, thread, thread});
  });
  if (status.ok()) {
    status = CheckPlace();  // the recovery may have taken longer than a lease
  }
  if (!status.ok()) {
    engine.storage.shared().redo.broken.store(1);
  }
  return status;
}

bool HasHadStorage() {
  return access(JoinPath(DataDir, kMarker).c_str(), F_OK) == 0;
}

Result<uint64_t> DrawStorageId() {
  uint64_t id = 0;
  while (id == 0) {
    if (!pg_strong_random(&id, sizeof(id))) {
      return Status::Error("XX000", "could not generate a random number");
    }
  }
  return id;
}

Status WriteMarker(const std::string& data_directory, const Marker& marker) {
  char text[64];
  snprintf(text, sizeof(text), "%016" PRIx64 " %" PRIu64 " %" PRIu64 "\n", marker.storage_id,
           marker.before.value(), marker.begun.value());
  return WriteAtomically(PosixFileSystem(), data_directory, kMarker, text);
}

Status NoteCatalogPosition(uint64_t lsn) {
  Result<StorageIdentity> identity = ReadIdentity(StorageFileSystem(), Directory());
  if (!identity.ok()) {
    return identity.status();
  }
  StorageIdentity noted = identity.value();
  Position now = Now();
  if (lsn != 0 && noted.catalog_timeline == now.timeline && noted.catalog_position >= lsn) {
    return Status::Ok();
  }
  noted.catalog_position = lsn != 0 ? lsn : now.lsn;
  noted.catalog_timeline = now.timeline;
  return WriteIdentity(StorageFileSystem(), Directory(), noted);
}

}  // namespace pgquorum::fusion::server
