#include "bgworkers/consensus/postgres/postgres_archive.h"

#include <algorithm>
#include <cstdio>
#include <filesystem>

#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "bgworkers/consensus/postgres/postgres_slots.h"
#include "pgcommon/quorum_flush.h"
#include "sqlstates.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "replication/slot.h"
#include "storage/lwlock.h"
#include "storage/spin.h"
}

#include "pgcommon/compat_replication.h"

namespace pgquorum::consensus {
namespace {

constexpr char kArchiveSlot[] = "pgquorum__archive";
constexpr char kStatusDirectory[] = "pg_wal/archive_status/";

template <typename Visit>
Status VisitDirectory(const char* directory, Visit visit) {
  std::error_code error;
  for (std::filesystem::directory_iterator entry(directory, error), end; !error && entry != end;
       entry.increment(error)) {
    visit(entry->path());
  }
  return error ? Status::Error(sqlstate::kIoError, std::string("could not read directory \"") +
                                                       directory + "\": " + error.message())
               : Status::Ok();
}

Status MoveArchiveSlot(failover::Lsn to) {
  EnterProcArray();
  return Guarded("could not move the replication slot", [to] {
    compat::AcquireSlot(kArchiveSlot);
    SpinLockAcquire(&MyReplicationSlot->mutex);
    MyReplicationSlot->data.restart_lsn = to.value();
    SpinLockRelease(&MyReplicationSlot->mutex);
    ReplicationSlotMarkDirty();
    ReplicationSlotsComputeRequiredLSN();
    ReplicationSlotRelease();
  });
}

}  // namespace

ArchiveMode ArchiveModeInForce() {
  return XLogArchiveMode == ARCHIVE_MODE_OFF  ? ArchiveMode::kOff
         : XLogArchiveMode == ARCHIVE_MODE_ON ? ArchiveMode::kOn
                                              : ArchiveMode::kAlways;
}

Result<archive::Listing> ListWalDirectory() {
  archive::Listing listing;
  Status status = VisitDirectory(
      "pg_wal", [&](const std::filesystem::path& path) { listing.files.insert(path.filename()); });
  if (status.ok()) {
    status = VisitDirectory(kStatusDirectory, [&](const std::filesystem::path& path) {
      if (path.extension() == ".ready") {
        listing.ready.insert(path.stem());
      } else if (path.extension() == ".done") {
        listing.done.insert(path.stem());
      }
    });
  }
  return status.ok() ? Result<archive::Listing>(std::move(listing)) : status;
}

void MarkArchived(const std::string& file) {
  const std::string path = kStatusDirectory + file;
  // If this fails, the archiver offers the file, and it is released then.
  std::rename((path + ".ready").c_str(), (path + ".done").c_str());
}

Status HoldWalForArchive(failover::Lsn from) {
  if (!from) {
    return DropSlot(kArchiveSlot);
  }
  const Result<std::vector<SlotFact>> slots = ListSlots();
  if (!slots.ok()) {
    return slots.status();
  }
  const auto slot = std::find_if(slots.value().begin(), slots.value().end(),
                                 [](const SlotFact& fact) { return fact.name == kArchiveSlot; });
  const bool exists = slot != slots.value().end();
  if (exists && slot->restart == from) {
    return Status::Ok();
  }
  Status status = exists && slot->invalidated ? DropSlot(kArchiveSlot) : Status::Ok();
  if (status.ok()) {
    status = EnsureSlot(kArchiveSlot);
  }
  return status.ok() ? MoveArchiveSlot(from) : status;
}

failover::Lsn QuorumFlush(failover::Lsn own_flush) {
  return failover::Lsn(pg::QuorumFlushLsn(own_flush.value()));
}

failover::Lsn LastImportantRecord() {
  return failover::Lsn(GetLastImportantRecPtr());
}

failover::Lsn EndSegment() {
  XLogRecPtr end = InvalidXLogRecPtr;
  const Status status = Guarded("could not switch the WAL segment",
                                [&] { end = RequestXLogSwitch(/*mark_unimportant=*/true); });
  return failover::Lsn(status.ok() ? end : InvalidXLogRecPtr);
}

void RequestWalFlush(failover::Lsn end) {
  XLogSetAsyncXactLSN(end.value());
}

}  // namespace pgquorum::consensus
