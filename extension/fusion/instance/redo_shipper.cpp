#include "extension/fusion/instance/redo_shipper.h"

#include <chrono>

#include "base/atomics.h"
#include "base/storage/errors.h"
#include "cachefusion/service/redo_export.h"
#include "extension/fusion/engine/open_storage.h"
#include "extension/fusion/engine/settings.h"
#include "extension/fusion/instance/catalog_changes.h"

extern "C" {
#include "access/xlog.h"
#include "access/xloginsert.h"
#include "catalog/pg_control.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
#include "utils/wait_event.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/guard.h"
#include "pgcommon/shmem.h"
#include "pgcommon/worker.h"

namespace pgquorum::fusion::server {
namespace {

constexpr uint64_t kCutIntervalNs = 1'000'000'000;
constexpr uint64_t kCutTimeoutNs = 60 * kCutIntervalNs;

void PauseForCut() {
  constexpr long kCutPollMs = 50;
  WaitLatch(nullptr, WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kCutPollMs, PG_WAIT_EXTENSION);
  CHECK_FOR_INTERRUPTS();
}

// Not a logical message: any role could forge one.
Result<XLogRecPtr> LogShipment(std::string bytes) {
  XLogRecPtr end = InvalidXLogRecPtr;
  const Status logged = pg::Try([&] {
    XLogBeginInsert();
    XLogRegisterData(bytes.data(), static_cast<int>(bytes.size()));
    end = XLogInsert(RM_XLOG_ID, XLOG_NOOP);
  });
  return logged.ok() ? Result<XLogRecPtr>(end) : logged;
}

void WarnOfNewChain(const std::string& why) {
  ereport(WARNING,
          (errmsg("earlier backups cannot recover fusion tables past this moment: %s", why.c_str()),
           errdetail("A new backup is taken.")));
}

Result<RedoHold> HoldRedo() {
  Result<RedoHold> hold = ReadRedoHold(StorageFileSystem(), Directory());
  const Result<bool> survived = !hold.ok() ? hold.status()
                                : hold.value().chain == 0
                                    ? Result<bool>(true)
                                    : HistoryIncludes(hold.value().timeline, hold.value().wal_end);
  if (survived.ok() && survived.value()) {
    return hold;
  }
  if (survived.ok() || survived.status().sqlstate() == kErrDamaged) {
    WarnOfNewChain(survived.ok() ? "a failover has lost WAL" : survived.status().message());
  } else if (survived.status().sqlstate() != kErrFileMissing) {
    return survived.status();
  }
  const Status written = WriteRedoHold(StorageFileSystem(), Directory(), {});
  if (written.ok() && hold.status().sqlstate() == kErrDamaged) {
    ReportRepairs({std::string(kRedoHoldName)});
  }
  return written.ok() ? Result<RedoHold>(RedoHold()) : written;
}

// An idle cluster writes no WAL.
bool IsUnchanged(CutTaker& members, const RedoHold& hold) {
  const Roster& roster = members.roster();
  if (hold.last != roster.last || hold.ends.size() != roster.entries.size()) {
    return false;
  }
  const Result<std::vector<ThreadState>> states = members.AskAll(BackupStep::kResume);
  return states.ok() && std::ranges::equal(roster.entries, states.value(),
                                           [&](const RosterEntry& life, const ThreadState& state) {
                                             return hold.NeededFrom(life.incarnation) ==
                                                    RedoAddress(state.redo_end);
                                           });
}

Status LogRedo(const Roster& roster, const RedoHold& hold, ClusterCut& cut) {
  cut.chain = cut.lsn;
  if (hold.chain == 0) {
    return Status::Ok();
  }
  const Result<ThreadEnds> ended = ExportRedo(
      Files(), roster.storage_id, hold, cut,
      [](const RedoChunk& chunk) { return LogShipment(EncodeShipment(chunk)).status(); });
  if (ended.ok()) {
    cut.ended = ended.value();
    cut.chain = hold.chain;
  } else if (ended.status().sqlstate() == kErrDamaged) {
    WarnOfNewChain(ended.status().message());
    return Status::Ok();
  }
  return ended.status();
}

// The redo may go only when no failover can take its copy back.
Status LogCut(const Roster& roster, const ClusterCut& cut) {
  const Result<XLogRecPtr> end = LogShipment(EncodeShipment(cut));
  Status status = end.ok() ? pg::Try([lsn = end.value()] {
    XLogFlush(lsn);
    AwaitQuorum(lsn);
  })
                           : end.status();
  if (status.ok()) {
    status = WriteRedoHold(StorageFileSystem(), Directory(),
                           {cut.chain, GetWALInsertionTimeLine(), end.value(), cut.last, cut.ends});
    Member().roster.chain = cut.chain;
    RaiseTo(Member().roster.cut_record_end, end.value());
  }
  return status.ok() && (!cut.ended.empty() || cut.chain == cut.lsn)
             ? RemoveRetiredRedo(Files(), roster)
             : status;
}

// False: try again.
Result<bool> Ship(Storage& storage, bool wanted) {
  static uint64_t commits_in_cut = UINT64_MAX;
  const Result<RedoHold> hold = HoldRedo();
  const Result<Roster> roster = hold.ok() ? AppliedRoster() : hold.status();
  if (!roster.ok()) {
    return roster.status();
  }
  CutTaker members(storage, Files(), Client(), roster.value());
  const uint64_t commits = shmem::Attach()->counters.last_commit_lsn.load();
  if (!wanted && commits == commits_in_cut && IsUnchanged(members, hold.value())) {
    return true;
  }
  Result<std::optional<ClusterCut>> taken = members.Take([](ClusterCut& cut) {
    cut.lsn = GetXLogInsertRecPtr();
    cut.unix_us =
        std::chrono::system_clock::now().time_since_epoch() / std::chrono::microseconds(1);
  });
  std::optional<ClusterCut> cut = taken.ok() ? std::move(taken.value()) : std::nullopt;
  if (!cut) {
    return taken.ok() ? Result<bool>(false) : taken.status();
  }
  Status status = LogRedo(roster.value(), hold.value(), *cut);
  status = status.ok() ? LogCut(roster.value(), *cut) : status;
  commits_in_cut = status.ok() ? commits : commits_in_cut;
  return status.ok() ? Result<bool>(true) : status;
}

[[noreturn]] void ShipperMain() {
  pqsignal(SIGTERM, die);
  BackgroundWorkerUnblockSignals();
  compat::DisableTransactionTimeout();
  BackgroundWorkerInitializeConnectionByOid(InvalidOid, InvalidOid, 0);
  SetConfigOption("synchronous_commit", "on", PGC_SUSET, PGC_S_OVERRIDE);
  shared::RosterRegister& shared = Member().roster;
  if (shared.shipper_runs.exchange(true)) {
    proc_exit(0);
  }
  before_shmem_exit([](int, Datum) { Member().roster.shipper_runs = false; }, 0);
  Storage& storage = Use().storage;
  pg::ErrorText logged = {};
  for (uint64_t retry_at = 0; shared.has_repository; PauseForCut()) {
    const uint64_t now = shmem::BootTimeNs();
    const bool wanted = shared.cut_wanted_ns >= shared.shipped_at_ns;
    if (!shmem::GateIsOpen() || now < retry_at ||
        (!wanted && now < shared.shipped_at_ns + kCutIntervalNs)) {
      continue;
    }
    pg::ErrorText error = {};
    const auto ship = [&] {
      const Result<bool> shipped = Ship(storage, wanted);
      if (shipped.ok() && shipped.value()) {
        shared.shipped_at_ns = now;
      }
      return shipped.status();
    };
    if (!pg::Attempt(ship, error)) {
      retry_at = shmem::BootTimeNs() + kCutIntervalNs;
      if (strcmp(error.message, logged.message) != 0) {
        ereport(LOG, (errmsg("could not copy fusion redo into the WAL: %s", error.message)));
      }
    }
    logged = error;
  }
  proc_exit(0);
}

Status ReleaseRedo() {
  const Status removed = StorageFileSystem().Remove(JoinPath(Directory(), kRedoHoldName));
  const Result<Roster> roster = removed.ok() ? AppliedRoster() : removed;
  if (!roster.ok()) {
    return removed.sqlstate() == kErrFileMissing ? Status::Ok() : roster.status();
  }
  return RemoveRetiredRedo(Files(), roster.value());
}

}  // namespace

void KeepRedoShipper() {
  static bool released = false;
  static uint64_t due = 0;
  if (!Member().service.catalog.owned.load() || Member().roster.shipper_runs ||
      shmem::BootTimeNs() < due) {
    return;
  }
  due = shmem::BootTimeNs() + kCutIntervalNs;
  if (!Member().roster.has_repository) {
    pg::ErrorText error = {};
    released = released || pg::Attempt([] { return ReleaseRedo(); }, error);
    return;
  }
  released = false;
  BackgroundWorker worker =
      pg::Helper("pgquorum", "pgquorum_fusion_shipper_main", "pgquorum fusion shipper");
  RegisterDynamicBackgroundWorker(&worker, nullptr);
}

void AwaitCut() {
  if (!IsInstance() || RecoveryInProgress()) {
    return;
  }
  shared::RosterRegister& shared = Member().roster;
  const uint64_t asked_at = shmem::BootTimeNs();
  RaiseTo(shared.cut_wanted_ns, asked_at);
  while (shared.has_repository && shared.shipped_at_ns <= asked_at) {
    if (shmem::BootTimeNs() > asked_at + kCutTimeoutNs) {
      ereport(ERROR, (errcode(MAKE_SQLSTATE('R', 'X', '3', '0', '3')),
                      errmsg("timed out waiting for a consistent cut of the fusion tables"),
                      errhint("See system.backup_status and system.fusion_members.")));
    }
    PauseForCut();
  }
}

}  // namespace pgquorum::fusion::server

PGQUORUM_EXPORT void pgquorum_fusion_shipper_main(Datum);
void pgquorum_fusion_shipper_main(Datum) {
  pgquorum::fusion::server::ShipperMain();
}
