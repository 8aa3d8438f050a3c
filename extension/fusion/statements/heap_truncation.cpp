#include "extension/fusion/instance/remote_waits.h"

#include "extension/fusion/statements/heap_truncation.h"

#include "cachefusion/service/catalog_protocol.h"
#include "extension/fusion/instance/catalog_changes.h"
#include "extension/fusion/instance/lock_records.h"
#include "extension/fusion/instance/lock_table.h"
#include "extension/fusion/instance/table_locks.h"

extern "C" {
#include "access/transam.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/storage.h"
#include "commands/progress.h"
#include "commands/vacuum.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "utils/guc.h"
}

#include "extension/hooks/builtin_table.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat_snapshot.h"
#include "pgcommon/compat_vacuum.h"
#include "pgcommon/entry.h"
#include "pgcommon/guard.h"

namespace pgquorum::fusion::server {
namespace {

// PostgreSQL's values.
constexpr BlockNumber kWorthwhilePages = 1000;
constexpr BlockNumber kWorthwhileFraction = 16;
constexpr uint64_t kTruncationPatienceUs = 5'000'000;

hooks::HeapVacuum g_heap_vacuum = nullptr;

// A dead line pointer counts: an index may still point to it.
bool HeapPageIsUsed(Relation table, BlockNumber block, BufferAccessStrategy strategy) {
  using ::PageHeader;  // NOLINT(misc-unused-using-decls): the macros must not find ours
  CHECK_FOR_INTERRUPTS();
  const Buffer buffer = ReadBufferExtended(table, MAIN_FORKNUM, block, RBM_NORMAL, strategy);
  LockBuffer(buffer, BUFFER_LOCK_SHARE);
  char* page = BufferGetPage(buffer);
  auto item = static_cast<OffsetNumber>(PageGetMaxOffsetNumber(page));
  while (item != InvalidOffsetNumber && !ItemIdIsUsed(PageGetItemId(page, item))) {
    --item;
  }
  UnlockReleaseBuffer(buffer);
  return item != InvalidOffsetNumber;
}

bool IsWorthTruncating(Relation table, BufferAccessStrategy strategy) {
  const BlockNumber pages = RelationGetNumberOfBlocks(table);
  const BlockNumber least =
      std::clamp<BlockNumber>(pages / kWorthwhileFraction, 1, kWorthwhilePages);
  for (BlockNumber back = 1; back <= least; ++back) {
    if (back > pages || HeapPageIsUsed(table, pages - back, strategy)) {
      return false;
    }
  }
  return true;
}

// Also after a failure, some proxies may have the lock.
bool TryLockAtStandbys(Oid table) {
  return pg::Boundary([table]() -> Result<bool> {
    bool locked = false;
    const Status status =
        pg::Try([&] { locked = LockAtInstances(table, AccessExclusiveLock, false).all; });
    return status.ok() || status.sqlstate() == "55P03" ? Result<bool>(locked) : status;
  });
}

// The table is locked here. The standbys' readers go on while its end is read. False: it is in use.
bool TruncateUnlessUsed(Relation table, BufferAccessStrategy strategy) {
  const Oid id = RelationGetRelid(table);
  if (!TryLockAtStandbys(id)) {
    return false;
  }
  ReleaseTableLocks(InvalidSubTransactionId);
  const BlockNumber pages = RelationGetNumberOfBlocks(table);
  BlockNumber kept = pages;
  while (kept > 0 && !HeapPageIsUsed(table, kept - 1, strategy)) {
    if ((pages - --kept) % kWorthwhilePages == 0 &&
        LockHasWaitersRelation(table, AccessExclusiveLock)) {
      break;  // the next VACUUM takes the rest
    }
  }
  if (kept == pages || !TryLockAtStandbys(id)) {
    return kept == pages;
  }
  // No abort undoes a truncation, so replay takes the lock over from the proxies first.
  LogLockExcept(id, {});
  AwaitReplayEverywhere(XactLastRecEnd);
  RelationTruncate(table, kept);
  return true;
}

bool TruncateEverywhere(Relation table, BufferAccessStrategy strategy) {
  const LOCKTAG tag = RelationTag(LockDatabaseOf(RelationGetRelid(table)), RelationGetRelid(table));
  OwnCatalogs();
  AwaitReplayEverywhere(FlushAllWal());  // so that the wait with the lock is short
  const uint64_t since = ServerWaits().NowUs();
  for (; ServerWaits().NowUs() - since < kTruncationPatienceUs; PauseInWait(since)) {
    CHECK_FOR_INTERRUPTS();
    if (LockUnlogged(tag, AccessExclusiveLock, false, false)) {
      const bool done = TruncateUnlessUsed(table, strategy);
      LockRelease(&tag, AccessExclusiveLock, false);
      ReleaseTableLocks(InvalidSubTransactionId);
      if (done) {
        return true;
      }
    }
  }
  return false;
}

void VacuumHeapOfInstance(Relation table, VacuumParams* params, BufferAccessStrategy strategy) {
  if (params->truncate == VACOPTVALUE_DISABLED || !RelationNeedsWAL(table) || !IsInstance() ||
      !(TakeoverIsPending() || HasOtherInstances()) || compat::HasOldSnapshotThreshold()) {
    return g_heap_vacuum(table, params, strategy);
  }
  // A truncation takes an xid, and there may be none left.
  const bool failsafe =
      std::cmp_greater(ReadNextTransactionId() - table->rd_rel->relfrozenxid, vacuum_failsafe_age);
  VacuumParams without_truncation = *params;
  without_truncation.truncate = VACOPTVALUE_DISABLED;
  g_heap_vacuum(table, &without_truncation, strategy);
  if (failsafe || TakeoverIsPending() || !IsWorthTruncating(table, strategy)) {
    return;
  }
  pgstat_progress_start_command(PROGRESS_COMMAND_VACUUM, RelationGetRelid(table));
  pgstat_progress_update_param(PROGRESS_VACUUM_PHASE, PROGRESS_VACUUM_PHASE_TRUNCATE);
  // It waits for no lock. The caller restores the setting.
  set_config_option("lock_timeout", "0", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0,
                    false);
  const int level = (params->options & VACOPT_VERBOSE) != 0 ? INFO : DEBUG2;
  if (TruncateEverywhere(table, strategy)) {
    compat::UpdateHeapSize(table);
    ereport(level, (errmsg("table \"%s\" has %u pages after its truncation",
                           RelationGetRelationName(table), RelationGetNumberOfBlocks(table))));
  } else {
    ereport(level,
            (errmsg("table \"%s\" is not truncated, because a fusion instance could not lock it",
                    RelationGetRelationName(table))));
  }
  pgstat_progress_end_command();
}

}  // namespace

void WrapHeapVacuumOfInstance() {
  g_heap_vacuum = hooks::ReplaceHeapVacuum(
      [](Relation table, VacuumParams* params, BufferAccessStrategy strategy) {
        pg::Entry([&] { VacuumHeapOfInstance(table, params, strategy); });
      });
}

}  // namespace pgquorum::fusion::server
