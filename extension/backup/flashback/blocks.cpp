// Reads, verifies and replaces single blocks, for sql/cluster/block_repair.sql. No frame here has a
// destructor, so PostgreSQL may raise anywhere.
#include "pgcommon/pg.h"

extern "C" {
#include "access/relation.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "access/xloginsert.h"
#include "access/xlogrecovery.h"
#include "catalog/pg_control.h"
#include "commands/defrem.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "storage/latch.h"
#include "utils/builtins.h"
#include "utils/pg_lsn.h"
#include "utils/wait_event.h"
}

#include <array>
#include <string_view>

#include "pgcommon/compat_storage.h"

namespace pgquorum::flashback::blocks {
namespace {

constexpr long kReplayPollMs = 10;
constexpr long kReplayTimeoutMs = 10'000;

Relation OpenLogged(Oid oid, LOCKMODE mode) {
  Relation relation = relation_open(oid, mode);
  const char* name = RelationGetRelationName(relation);
  if (!RELKIND_HAS_STORAGE(relation->rd_rel->relkind) || !RelationIsPermanent(relation)) {
    ereport(ERROR,
            (errcode(ERRCODE_WRONG_OBJECT_TYPE),
             errmsg("relation \"%s\" has no blocks that are replicated", name),
             errhint("Name a logged table, partition, index, sequence or materialized view.")));
  }
  const char* method = get_am_name(relation->rd_rel->relam);
  if (method != nullptr && std::string_view(method).starts_with("fusion")) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("relation \"%s\" is in the fusion storage", name),
                    errhint("Check it with system.fusion_check().")));
  }
  return relation;
}

// A read beside a write can be torn, so only the same bytes twice count as damage.
bool IsDamagedOnDisk(compat::FileLocator file, BlockNumber block) {
  compat::IoBlock page;
  compat::IoBlock previous = {};
  while (true) {
    CHECK_FOR_INTERRUPTS();
    smgrread(compat::OpenStorage(file), MAIN_FORKNUM, block, page.data);
    if (compat::VerifyPage(page.data, block)) {
      return false;
    }
    if (memcmp(page.data, previous.data, BLCKSZ) == 0) {
      return true;
    }
    previous = page;
  }
}

void ListDamaged(FunctionCallInfo fcinfo) {
  InitMaterializedSRF(fcinfo, MAT_SRF_USE_EXPECTED_DESC);
  const auto* out = reinterpret_cast<ReturnSetInfo*>(fcinfo->resultinfo);
  Relation relation = OpenLogged(PG_GETARG_OID(0), AccessShareLock);
  const BlockNumber count = RelationGetNumberOfBlocks(relation);
  for (BlockNumber block = 0; block < count; ++block) {
    if (IsDamagedOnDisk(compat::LocatorOf(relation), block)) {
      Datum number = Int64GetDatum(block);
      bool is_null = false;
      tuplestore_putvalues(out->setResult, out->setDesc, &number, &is_null);
    }
  }
  relation_close(relation, AccessShareLock);
}

// The end of a record that follows all WAL so far. The flush position may lie inside a record,
// where no replay ends.
XLogRecPtr FlushMarker() {
  char nothing = 0;
  XLogBeginInsert();
  XLogRegisterData(&nothing, 1);
  const XLogRecPtr end = XLogInsert(RM_XLOG_ID, XLOG_NOOP);
  XLogFlush(end);
  return end;
}

// ExclusiveLock keeps writers and VACUUM out. Unlike AccessExclusiveLock it is not replayed, so it
// cancels no query on a standby and blocks no login there.
Datum Lock(FunctionCallInfo fcinfo) {
  PreventCommandIfReadOnly("repair_block()");
  // A standby's copy lacks the command ids by which a transaction sees its own rows.
  if (TransactionIdIsValid(GetTopTransactionIdIfAny())) {
    ereport(ERROR, (errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
                    errmsg("cannot repair a block in a transaction that has written"),
                    errhint("Commit or roll back first.")));
  }
  Relation relation = OpenLogged(PG_GETARG_OID(0), ExclusiveLock);
  const BlockNumber count = RelationGetNumberOfBlocks(relation);
  if (PG_GETARG_INT64(1) < 0 || PG_GETARG_INT64(1) >= count) {
    ereport(
        ERROR,
        (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("block number is out of range"),
         errdetail("Relation \"%s\" has %u blocks.", RelationGetRelationName(relation), count)));
  }
  const auto [tablespace, database, filenode] = compat::LocatorOf(relation);
  relation_close(relation, NoLock);
  std::array<Datum, 5> values = {
      ObjectIdGetDatum(tablespace), ObjectIdGetDatum(database), ObjectIdGetDatum(filenode),
      Int64GetDatum(GetWALInsertionTimeLine()), LSNGetDatum(FlushMarker())};
  std::array<bool, 5> nulls = {};
  TupleDesc columns = nullptr;
  get_call_result_type(fcinfo, nullptr, &columns);
  return HeapTupleGetDatum(heap_form_tuple(columns, values.data(), nulls.data()));
}

void AwaitReplay(TimeLineID timeline, XLogRecPtr lsn) {
  for (long waited = 0; RecoveryInProgress() && waited < kReplayTimeoutMs;
       waited += kReplayPollMs) {
    TimeLineID replayed = 0;
    if (GetXLogReplayRecPtr(&replayed) >= lsn && replayed == timeline) {
      return;
    }
    WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kReplayPollMs,
              PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
    CHECK_FOR_INTERRUPTS();
  }
  ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                  errmsg("replay has not reached the primary's position")));
}

Datum Read(FunctionCallInfo fcinfo) {
  const compat::FileLocator file = {PG_GETARG_OID(0), PG_GETARG_OID(1), PG_GETARG_OID(2)};
  const auto block = static_cast<BlockNumber>(PG_GETARG_INT64(3));
  if (block != PG_GETARG_INT64(3) || !BlockNumberIsValid(block)) {  // which would extend the file
    ereport(ERROR,
            (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("block number is out of range")));
  }
  if (PG_GETARG_INT64(4) != 0) {
    AwaitReplay(static_cast<TimeLineID>(PG_GETARG_INT64(4)), PG_GETARG_LSN(5));
  }
  const Buffer buffer =
      ReadBufferWithoutRelcache(file, MAIN_FORKNUM, block, RBM_NORMAL, nullptr, true);
  LockBuffer(buffer, BUFFER_LOCK_SHARE);
  FlushOneBuffer(buffer);
  bytea* page = cstring_to_text_with_len(BufferGetPage(buffer),
                                         PageIsNew(BufferGetPage(buffer)) ? 0 : BLCKSZ);
  UnlockReleaseBuffer(buffer);
  if (IsDamagedOnDisk(file, block)) {
    ereport(ERROR, (errcode(ERRCODE_DATA_CORRUPTED), errmsg("block %u is damaged on disk", block)));
  }
  return PointerGetDatum(page);
}

void Write(Oid oid, BlockNumber block, const bytea* copy, XLogRecPtr as_of) {
  if (VARSIZE_ANY_EXHDR(copy) != BLCKSZ) {
    ereport(ERROR,
            (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("the copy is not one block long")));
  }
  Relation relation = OpenLogged(oid, ExclusiveLock);
  // Does not read the file. A page that is not cached comes as zeros, and must not stay so.
  const Buffer buffer =
      ReadBufferExtended(relation, MAIN_FORKNUM, block, RBM_ZERO_AND_CLEANUP_LOCK, nullptr);
  Page page = BufferGetPage(buffer);
  // Readers prune the pages that they can read.
  if (PageGetLSN(page) > as_of && PageGetLSN(page) <= GetXLogInsertRecPtr()) {
    ereport(ERROR,
            (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
             errmsg("block %u has changed during its repair", block), errhint("Try again.")));
  }
  START_CRIT_SECTION();
  memcpy(page, VARDATA_ANY(copy), BLCKSZ);
  MarkBufferDirty(buffer);
  log_newpage_buffer(buffer, false);
  END_CRIT_SECTION();
  FlushOneBuffer(buffer);
  UnlockReleaseBuffer(buffer);
  relation_close(relation, NoLock);
}

// The block as it is now goes to the standbys.
void LogImage(Oid oid, BlockNumber block) {
  Relation relation = OpenLogged(oid, ExclusiveLock);
  log_newpage_range(relation, MAIN_FORKNUM, block, block + 1, false);
  XLogFlush(XactLastRecEnd);
  relation_close(relation, NoLock);
}

}  // namespace
}  // namespace pgquorum::flashback::blocks

PGQUORUM_FUNCTION(pgquorum_damaged_blocks) {
  pgquorum::flashback::blocks::ListDamaged(fcinfo);
  return 0;
}

PGQUORUM_FUNCTION(pgquorum_lock_block) {
  return pgquorum::flashback::blocks::Lock(fcinfo);
}

PGQUORUM_FUNCTION(pgquorum_read_block) {
  return pgquorum::flashback::blocks::Read(fcinfo);
}

PGQUORUM_FUNCTION(pgquorum_write_block) {
  pgquorum::flashback::blocks::Write(PG_GETARG_OID(0), static_cast<BlockNumber>(PG_GETARG_INT64(1)),
                                     PG_GETARG_BYTEA_PP(2), PG_GETARG_LSN(3));
  return 0;
}

PGQUORUM_FUNCTION(pgquorum_log_block) {
  pgquorum::flashback::blocks::LogImage(PG_GETARG_OID(0),
                                        static_cast<BlockNumber>(PG_GETARG_INT64(1)));
  return 0;
}
