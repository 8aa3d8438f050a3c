#include "extension/sharding/shard/chunk_writer.h"

#include "extension/sharding/shard/branches.h"
#include "extension/sharding/shard/cursor.h"
#include "extension/sharding/shard/ownership.h"
#include "extension/sharding/shard/numbered_rows.h"
#include "pgcommon/compat_executor.h"

extern "C" {
#include "access/genam.h"
#include "access/heapam.h"
#include "commands/trigger.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "utils/snapmgr.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::sharding {
namespace {

bool g_last_try_succeeded = false;  // of any chunk

void RaiseConcurrentUpdate() {
  ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                  errmsg("could not serialize access due to concurrent update")));
}

void PutOutcome(StringInfo out, TM_Result result, const TM_FailureData& failure) {
  Put(out, result, failure.cmax, failure.traversed);
}

bool IsOwnVersion(TupleTableSlot* row) {
  bool is_null = false;
  return TransactionIdIsCurrentTransactionId(
      DatumGetTransactionId(slot_getsysattr(row, MinTransactionIdAttributeNumber, &is_null)));
}

Relation OpenChunk(int table, int chunk) {
  const RangeVar* name =
      makeRangeVar(ChunkSchema(chunk), ChunkName(table, chunk == kReferenceChunk), -1);
  Relation relation = table_openrv_extended(name, RowExclusiveLock, true);
  if (relation == nullptr) {
    RequireOwned(chunk);
    relation = table_openrv(name, RowExclusiveLock);
  }
  if (relation->rd_rel->relowner != GetUserId() ||
      relation->rd_tableam != GetHeapamTableAmRoutine()) {
    aclcheck_error(ACLCHECK_NOT_OWNER, OBJECT_TABLE, RelationGetRelationName(relation));
  }
  RequireServed(relation->rd_id, chunk, nullptr);
  NoteWrittenChunk(chunk);
  return relation;
}

}  // namespace

ChunkWriter::ChunkWriter(EState* executor, int table, int chunk)
    : executor_(executor),
      table_(table),
      chunk_(chunk),
      relation_(OpenChunk(table, chunk)),
      codec_(relation_->rd_att),
      old_(table_slot_create(relation_, &executor->es_tupleTable)),
      new_(table_slot_create(relation_, &executor->es_tupleTable)) {
  InitResultRelInfo(target_, relation_, 0, nullptr, 0);
  ExecOpenIndices(target_, true);
  executor->es_opened_result_relations = lappend(executor->es_opened_result_relations, target_);
}

ItemPointerData ChunkWriter::FetchVersion(ItemPointerData tid) {
  tid = ResolveTid(tid);
  if (!BlockNumberIsValid(ItemPointerGetBlockNumberNoCheck(&tid)) ||
      !table_tuple_fetch_row_version(relation_, &tid, SnapshotAny, old_)) {
    elog(ERROR, "the chunk has no such row version");
  }
  return tid;
}

TupleTableSlot* ChunkWriter::Append(std::string_view row) {
  if (appended_count_ == appended_.size()) {
    Flush();
  }
  TupleTableSlot*& slot = appended_[appended_count_++];
  slot = slot != nullptr ? slot : table_slot_create(relation_, &executor_->es_tupleTable);
  codec_.Read(row, slot);
  return slot;
}

void ChunkWriter::Flush() {
  const Size count = std::exchange(appended_count_, 0);
  if (count > 0) {
    table_multi_insert(relation_, appended_.data(), static_cast<int>(count), command_, 0, nullptr);
  }
  for (Size i = 0; i < count; ++i) {
    compat::AfterInsert(target_, appended_[i], executor_);
  }
}

void ChunkWriter::ReadArbiters(StringInfo in) {
  target_->ri_onConflictArbiterIndexes = NIL;
  for (int left = GetBetween(in, 0, in->len); left > 0; --left) {
    const char* prefix = psprintf("i%u_", Get<Oid>(in));
    for (int i = 0; i < target_->ri_NumIndices; ++i) {
      if (Relation index = target_->ri_IndexRelationDescs[i];
          std::string_view(RelationGetRelationName(index)).starts_with(prefix)) {
        target_->ri_onConflictArbiterIndexes =
            lappend_oid(target_->ri_onConflictArbiterIndexes, index->rd_id);
      }
    }
  }
}

bool ChunkWriter::InsertIfAbsent(Snapshot transaction_snapshot) {
  ItemPointerData conflict = {};
  while (compat::HasNoConflict(target_, new_, executor_, &conflict,
                               target_->ri_onConflictArbiterIndexes)) {
    CHECK_FOR_INTERRUPTS();
    const uint32 token = SpeculativeInsertionLockAcquire(GetCurrentTransactionId());
    table_tuple_insert_speculative(relation_, new_, command_, 0, nullptr, token);
    const bool inserted = compat::InsertArbiterEntries(target_, new_, executor_);
    table_tuple_complete_speculative(relation_, new_, token, inserted);
    SpeculativeInsertionLockRelease(GetCurrentTransactionId());
    if (inserted) {
      ExecARInsertTriggers(executor_, target_, new_, NIL, nullptr);
      return true;
    }
  }
  FetchVersion(conflict);
  if (transaction_snapshot != nullptr && !IsOwnVersion(old_) &&
      !table_tuple_satisfies_snapshot(relation_, old_, transaction_snapshot)) {
    RaiseConcurrentUpdate();
  }
  return false;
}

bool ChunkWriter::Upsert(StringInfo in, StringInfo out, int lock, Snapshot transaction_snapshot) {
  codec_.Read(GetBytes(in), new_);
  ReadArbiters(in);
  while (!InsertIfAbsent(transaction_snapshot)) {
    CHECK_FOR_INTERRUPTS();
    ItemPointerData tid = old_->tts_tid;
    TM_FailureData failure = {};
    const TM_Result result =
        lock == kNoRowLock
            ? TM_WouldBlock
            : table_tuple_lock(relation_, &tid, GetActiveSnapshot(), old_, command_,
                               static_cast<LockTupleMode>(lock), LockWaitBlock, 0, &failure);
    // The coordinator asks again for a lock that has failed, and raises the error.
    if (transaction_snapshot != nullptr || (result != TM_Updated && result != TM_Deleted)) {
      PutTid(out, tid);
      codec_.WriteSized(out, old_);
      return result == TM_Ok;
    }
  }
  PutTid(out, new_->tts_tid);
  PutBytes(out, {});
  return false;
}

void ChunkWriter::RunQueued(Op op, StringInfo in, Snapshot transaction_snapshot) {
  const int number = GetBetween(in, 0, kMaxNumberedRows);
  if (op == Op::kQueuedInsert) {
    const TupleTableSlot* row = Append(GetBytes(in));
    Flush();
    return RememberTid(number, row->tts_tid);
  }
  TM_FailureData failure = {};
  LockTupleMode mode = LockTupleExclusive;
  const TM_Result result = ChangeAsTold(in, transaction_snapshot, failure, mode);
  if (result == TM_Updated && transaction_snapshot != nullptr) {
    RaiseConcurrentUpdate();  // by the crosscheck
  } else if (result != TM_Ok) {
    elog(ERROR, "a row has changed although the statement had locked it");
  }
  RememberTid(number, new_->tts_tid);
}

TM_Result ChunkWriter::ChangeAsTold(StringInfo in, Snapshot transaction_snapshot,
                                    TM_FailureData& failure, LockTupleMode& mode) {
  const ItemPointerData tid = FetchVersion(GetTid(in));
  const int flags = Get(in);
  Snapshot crosscheck =
      (flags & kCrosscheck) != 0 && !IsOwnVersion(old_) ? transaction_snapshot : nullptr;
  return Change(tid, GetBytes(in), crosscheck, failure, mode, (flags & kLeavesPartition) != 0);
}

TM_Result ChunkWriter::Change(ItemPointerData tid, std::string_view row, Snapshot crosscheck,
                              TM_FailureData& failure, LockTupleMode& mode, bool leaves_partition) {
  if (row.data() == nullptr) {
    const TM_Result result = table_tuple_delete(relation_, &tid, command_, GetActiveSnapshot(),
                                                crosscheck, true, &failure, leaves_partition);
    if (result == TM_Ok) {
      ExecARDeleteTriggers(executor_, target_, &tid, nullptr, nullptr, false);
    }
    return result;
  }
  codec_.Read(row, new_);
  return compat::UpdateRow(target_, &tid, new_, executor_, command_, crosscheck, &failure, &mode);
}

void ChunkWriter::Lock(StringInfo in, StringInfo out) {
  ItemPointerData tid = FetchVersion(GetTid(in));
  const auto mode =
      static_cast<LockTupleMode>(GetBetween(in, LockTupleKeyShare, LockTupleExclusive));
  const auto policy = static_cast<LockWaitPolicy>(GetBetween(in, LockWaitBlock, LockWaitError));
  TM_FailureData failure = {};
  const TM_Result result = table_tuple_lock(relation_, &tid, GetActiveSnapshot(), old_, command_,
                                            mode, policy, Get<uint8>(in), &failure);
  PutOutcome(out, result, failure);
  if (result == TM_Ok && failure.traversed) {
    PutTid(out, tid);
    codec_.WriteSized(out, old_);
  }
}

void ChunkWriter::TryLock(Op op, StringInfo in, StringInfo out) {
  ItemPointerData tid = op == Op::kTryLock ? GetTid(in) : ItemPointerData();
  const std::string_view row = op == Op::kTryLock ? "" : GetBytes(in);
  const auto mode =
      static_cast<LockTupleMode>(GetBetween(in, LockTupleKeyShare, LockTupleExclusive));
  if (Get<bool>(in) && !g_last_try_succeeded) {
    return Put(out, TM_BeingModified, InvalidCommandId, false);
  }
  if (op == Op::kTryLockCopy && !FindByPrimaryKey(row)) {
    g_last_try_succeeded = false;
    return Put(out, TM_Deleted, InvalidCommandId, false);
  }
  tid = op == Op::kTryLock ? FetchVersion(tid) : old_->tts_tid;
  const bool own = IsOwnVersion(old_);
  TM_FailureData failure = {};
  // Only the weakest mode can be had beside an update.
  const TM_Result result = table_tuple_lock(
      relation_, &tid, GetActiveSnapshot(), old_, command_, mode, LockWaitSkip,
      mode == LockTupleKeyShare ? TUPLE_LOCK_FLAG_LOCK_UPDATE_IN_PROGRESS : 0, &failure);
  g_last_try_succeeded = result == TM_Ok || result == TM_SelfModified;
  Put(out, result, failure.cmax, own);
}

bool ChunkWriter::FindByPrimaryKey(std::string_view row) {
  const Oid id = RelationGetReplicaIndex(relation_);
  if (!OidIsValid(id)) {
    return false;
  }
  codec_.Read(row, new_);
  Relation index = index_open(id, RowExclusiveLock);
  const int count = IndexRelationGetNumberOfKeyAttributes(index);
  auto* keys = NewArray<ScanKeyData>(count);
  for (int i = 0; i < count; ++i) {
    const AttrNumber column = index->rd_index->indkey.values[i];
    const Oid equals = get_opfamily_member(index->rd_opfamily[i], index->rd_opcintype[i],
                                           index->rd_opcintype[i], BTEqualStrategyNumber);
    if (new_->tts_isnull[column - 1]) {
      elog(ERROR, "a primary key is null");
    }
    ScanKeyEntryInitialize(&keys[i], 0, column, BTEqualStrategyNumber, InvalidOid,
                           index->rd_indcollation[i], get_opcode(equals),
                           new_->tts_values[column - 1]);
  }
  SysScanDesc scan = systable_beginscan(relation_, id, true, SnapshotSelf, count, keys);
  HeapTuple found = systable_getnext(scan);
  if (found != nullptr) {
    FetchVersion(found->t_self);
  }
  systable_endscan(scan);
  index_close(index, NoLock);
  return found != nullptr;
}

// By its bytes: a type may have no equality, or one for values that differ.
bool ChunkWriter::FindImage(std::string_view row) {
  SnapshotData dirty = {};
  InitDirtySnapshot(dirty);
  StringInfo image = makeStringInfo();
  TableScanDesc scan = table_beginscan(relation_, &dirty, 0, nullptr);
  bool found = false;
  while (!found && table_scan_getnextslot(scan, ForwardScanDirection, old_)) {
    resetStringInfo(image);
    codec_.Write(image, old_);
    found =
        BytesOf(*image) == row &&
        (!IsOwnVersion(old_) ||
         HeapTupleHeaderGetCmin(ExecFetchSlotHeapTuple(old_, false, nullptr)->t_data) < command_);
    if (found && TransactionIdIsValid(dirty.xmin)) {
      XactLockTableWait(dirty.xmin, nullptr, nullptr, XLTW_None);
      table_rescan(scan, nullptr);
      found = false;
    }
  }
  table_endscan(scan);
  return found;
}

// The search waits for a transaction that has committed at the first group but not yet here.
void ChunkWriter::Mirror(StringInfo in) {
  const std::string_view before = GetBytes(in);
  const std::string_view after = GetBytes(in);
  const Oid key = RelationGetReplicaIndex(relation_);
  LockTupleMode mode = LockTupleNoKeyExclusive;
  TM_FailureData failure = {};
  do {
    CHECK_FOR_INTERRUPTS();
    codec_.Read(before, new_);
    if (OidIsValid(key) ? !RelationFindReplTupleByIndex(relation_, key, mode, new_, old_)
                        : !FindImage(before)) {
      ereport(ERROR,
              (errcode(ERRCODE_DATA_CORRUPTED), errmsg("the copies of a reference table differ"),
               errhint("Copy it anew with VACUUM FULL.")));
    }
  } while (Change(old_->tts_tid, after, InvalidSnapshot, failure, mode) != TM_Ok);
}

void ChunkWriter::Run(Op op, StringInfo in, StringInfo out, Snapshot transaction_snapshot) {
  if (const auto command = Get<CommandId>(in);
      op != Op::kAppend || command != command_ || appended_count_ == 0) {
    Flush();
    AdvanceCommandPast(command_ = command);
  }
  switch (op) {
    case Op::kAppend:
      Append(GetBytes(in));
      return;
    case Op::kInsert: {
      const TupleTableSlot* row = Append(GetBytes(in));
      Flush();
      return PutTid(out, row->tts_tid);
    }
    case Op::kUpsert:
      Upsert(in, out, kNoRowLock, transaction_snapshot);
      return;
    case Op::kUpsertAndLock: {
      const int lock = GetBetween(in, kNoRowLock, LockTupleExclusive);
      const bool locked = Upsert(in, out, lock, transaction_snapshot);
      return Put(out, locked, locked && IsOwnVersion(old_));
    }
    case Op::kQueuedInsert:
    case Op::kQueuedChange:
      return RunQueued(op, in, transaction_snapshot);
    case Op::kChange: {
      TM_FailureData failure = {};
      LockTupleMode mode = LockTupleExclusive;
      PutOutcome(out, ChangeAsTold(in, transaction_snapshot, failure, mode), failure);
      Put(out, mode);
      return PutTid(out, new_->tts_tid);
    }
    case Op::kLock:
      return Lock(in, out);
    case Op::kTryLock:
    case Op::kTryLockCopy:
      return TryLock(op, in, out);
    case Op::kMirror:
      return Mirror(in);
    default:
      FetchVersion(GetTid(in));
      return Put(out, table_tuple_satisfies_snapshot(relation_, old_, SnapshotSelf),
                 IsOwnVersion(old_));
  }
}

}  // namespace pgquorum::sharding
