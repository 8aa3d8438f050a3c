#include "extension/sharding/table/rows.h"

#include "extension/sharding/codec.h"
#include "extension/sharding/locks.h"
#include "extension/sharding/session/participant.h"
#include "extension/sharding/session/snapshot.h"
#include "extension/sharding/shard/numbered_rows.h"
#include "extension/sharding/table/access_method.h"
#include "extension/sharding/table/copy_state.h"
#include "extension/sharding/table/ddl.h"
#include "extension/sharding/table/foreign_keys.h"
#include "extension/sharding/table/indexes.h"
#include "extension/sharding/table/parent_locks.h"
#include "extension/sharding/table/row_locks.h"
#include "extension/sharding/table/table_requests.h"
#include "extension/sharding/table/write_history.h"
#include "pgcommon/compat_executor.h"

extern "C" {
#include "pgstat.h"
}

#include "pgcommon/compat_access.h"

#include <algorithm>
#include <span>

namespace pgquorum::sharding {
namespace {

int g_numbered = 0;  // rows of this transaction
bool g_merged = false;

class TableWriter : TableRequests {
 public:
  using TableRequests::TableRequests;

  void Insert(std::span<TupleTableSlot*> rows) {
    const TriggerDesc* triggers = relation_->trigdesc;
    const bool needs_tids =
        triggers != nullptr &&
        (triggers->trig_insert_after_row || triggers->trig_insert_new_table ||
         // for the foreign keys that refer to a row that changes its partition
         (relation_->rd_rel->relispartition && triggers->trig_update_after_row));
    if (rows.size() > 1) {
      PinChunks(LockKind::kAllChunks);
    }
    GroupSet asked;
    bool flush = false;
    const bool has_numbers = g_numbered <= kMaxNumberedRows - std::ssize(rows);
    for (TupleTableSlot* row : rows) {
      const int group = GroupOf(row);
      row->tts_tableOid = relation_->rd_id;
      row->tts_tid = kUnkeptRow;
      StringInfo out = nullptr;
      if (needs_tids && has_numbers && TakesBatches(group)) {
        out = Begin(Op::kQueuedInsert, group);
        Put(out, ++g_numbered);
        row->tts_tid = Keep(group, NumberedTid(g_numbered), row);
      } else {
        out = Begin(needs_tids ? Op::kInsert : Op::kAppend, group);
        asked = needs_tids ? asked | GroupSet::Of(group) : asked;
      }
      codec_.WriteSized(out, row);
      flush = flush || out->len > kBatchBytes;
    }
    if (flush || !asked.empty()) {
      FlushInserts();
    }
    for (const int group : asked) {
      StringInfoData reply = At(group).link().Reply();
      for (TupleTableSlot* row : rows) {
        row->tts_tid = GroupOf(row) == group ? Keep(group, GetTid(&reply), row) : row->tts_tid;
      }
    }
    AfterInsert(rows);
  }

  void Upsert(UpsertedRow& row, const List* arbiters) {
    const int group = GroupOf(row.row);
    PutUpsert(Begin(Op::kUpsert, group), row.row, arbiters);
    StringInfoData reply = Call(group);
    AfterUpsert(row, {group, GetTid(&reply), GetBytes(&reply)});
  }

  // The rows may be of this table's sibling partitions too.
  Size UpsertAhead(std::span<UpsertedRow> rows, bool shares_table) {
    const int group = GroupOf(rows[0].row);
    if (!TakesBatches(group)) {
      // Release 0.2.0 wants an arbiter, and takes all indexes if it has none of that name.
      const List* arbiters = rows[0].target->ri_onConflictArbiterIndexes;
      Upsert(rows[0], arbiters != NIL ? arbiters : list_make1_oid(InvalidOid));
      return 1;
    }
    Size count = 0;
    for (const UpsertedRow& row : rows) {
      TableWriter& writer = WriterOf(row);
      if (writer.GroupOf(row.row) != group) {
        break;
      }
      StringInfo out = writer.Begin(Op::kUpsertAndLock, group);
      Put(out, row.lock);
      writer.PutUpsert(out, row.row, row.target->ri_onConflictArbiterIndexes);
      ++count;
    }
    StringInfoData reply = Call(group);
    auto* locked = NewArray<std::string_view>(static_cast<int>(count));
    for (Size i = 0; i < count; ++i) {
      RowVersion found = {group, GetTid(&reply), GetBytes(&reply),
                          Get<bool>(&reply) && !shares_table ? rows[i].lock : kNoRowLock, command_};
      if (const bool own = Get<bool>(&reply); found.lock != kNoRowLock) {
        found.origin = own ? RowOrigin::kOwn : RowOrigin::kOther;
      }
      locked[i] = found.lock == kNoRowLock ? std::string_view() : found.row;
      // A second conflict with one row depends on what the first does with it.
      if (locked[i].empty() || std::count(locked, locked + i, found.row) == 0) {
        WriterOf(rows[i]).AfterUpsert(rows[i], found);
      }
    }
    return count;
  }

  // Deletes the row if there is no new one.
  TM_Result Change(ItemPointer tid, TupleTableSlot* row, bool crosscheck, TM_FailureData* failure,
                   LockTupleMode* mode, bool leaves_partition = false) {
    const RowVersion old = Locate(*tid, row);
    if (leaves_partition && !At(old.group).Supports(GroupLevel::kOperations)) {
      Unsupported("this shard group cannot move a row to another partition",
                  "Upgrade pgquorum there.");
    }
    *mode = row == nullptr ? LockTupleExclusive : LockTupleNoKeyExclusive;
    if (old.lock == kChangedByStatement) {
      return Outcome(TM_SelfModified, {*tid, InvalidTransactionId, command_, false}, failure);
    }
    // Nobody else can change such a row. The group waits if it needs a stronger lock.
    const bool queued = IsStillLocked(old, LockTupleNoKeyExclusive) &&
                        g_numbered < kMaxNumberedRows && TakesBatches(old.group);
    const bool keeps = relation_->trigdesc != nullptr;
    const int number = queued && keeps && row != nullptr ? ++g_numbered : 0;
    ItemPointerData new_tid = NumberedTid(number);
    StringInfo out = Begin(queued ? Op::kQueuedChange : Op::kChange, old.group);
    if (queued) {
      Put(out, number);
    }
    PutTid(out, old.tid);
    Put(out, (crosscheck ? kCrosscheck : 0) | (leaves_partition ? kLeavesPartition : 0));
    PutRowOrNull(out, row);
    if (!queued) {
      StringInfoData reply = Call(old.group);
      const TM_Result result = GetOutcome(&reply, tid, failure);
      *mode = Get<LockTupleMode>(&reply);
      if (result != TM_Ok) {
        return result;
      }
      new_tid = GetTid(&reply);
    }
    NoteReplacement(*tid, command_);
    const ItemPointerData kept =
        keeps && !leaves_partition ? Keep(old.group, new_tid, row, PositionOf(*tid)) : kUnkeptRow;
    if (row != nullptr) {
      NoteNewVersion(relation_->rd_id, command_);
      row->tts_tid = kept;
    }
    bool flush = out->len > kBatchBytes;
    for (const int group : OtherCopies()) {
      out = Begin(Op::kMirror, group);
      PutBytes(out, old.row);
      PutRowOrNull(out, row);
      flush = flush || !queued || out->len > kBatchBytes;
    }
    if (flush) {
      FlushInserts();
    }
    return TM_Ok;
  }

  TM_Result Lock(ItemPointer tid, TupleTableSlot* slot, LockTupleMode mode, LockWaitPolicy policy,
                 uint8 flags, TM_FailureData* failure) {
    const RowVersion old = Locate(*tid);
    TM_Result result = old.lock == kChangedByStatement ? TM_SelfModified : TM_Ok;
    if (result != TM_Ok || IsStillLocked(old, mode)) {
      Outcome(result, {*tid, InvalidTransactionId, command_, false}, failure);
    } else {
      StringInfo out = Begin(Op::kLock, old.group);
      PutTid(out, old.tid);
      Put(out, mode, policy, flags);
      StringInfoData reply = Call(old.group);
      result = GetOutcome(&reply, tid, failure);
      if (result == TM_Ok && failure->traversed) {
        *tid = KeepRow({old.group, GetTid(&reply), GetBytes(&reply)});
      }
    }
    if (result == TM_Invisible) {
      ereport(ERROR, (errcode(ERRCODE_CARDINALITY_VIOLATION),
                      errmsg("ON CONFLICT DO UPDATE cannot change a row twice"),
                      errhint("Remove the duplicates from the rows to insert.")));
    }
    Fetch(*tid, slot);
    const bool at_all_copies = result == TM_Ok && table_.is_reference() &&
                               mode == LockTupleExclusive && old.lock != kLockedAtAllCopies;
    return at_all_copies && !LockOtherCopies(relation_, slot, command_, policy) ? TM_WouldBlock
                                                                                : result;
  }

  void Fetch(ItemPointerData tid, TupleTableSlot* slot) {
    const RowVersion version = KeptRow(tid);
    // Only an AFTER trigger asks for a new row, and COPY gives no earlier sign of its end.
    if (OidIsValid(version.written_to)) {
      FlushInserts();
    }
    codec_.Read(version.row, slot);
    ExecMaterializeSlot(slot);
    slot->tts_tid = tid;
    slot->tts_tableOid = relation_->rd_id;
  }

  struct Inspection {
    bool live;
    bool own;
  };
  Inspection Inspect(const ItemPointerData& tid) {
    const RowVersion version = Locate(tid);
    PutTid(Begin(Op::kInspect, version.group), version.tid);
    StringInfoData reply = Call(version.group);
    return {Get<bool>(&reply), Get<bool>(&reply)};
  }

 private:
  TableWriter& WriterOf(const UpsertedRow& row) {
    TableWriter* writer = this;
    for (Relation table = row.target->ri_RelationDesc; writer->relation_ != table;
         writer = writer->sibling_) {
      if (writer->sibling_ == nullptr) {
        writer->sibling_ = new (palloc(sizeof(TableWriter))) TableWriter(table, command_);
      }
    }
    return *writer;
  }

  void PutRowOrNull(StringInfo out, TupleTableSlot* row) {
    if (row == nullptr) {
      PutBytes(out, {});
    } else {
      codec_.WriteSized(out, row);
    }
  }

  void PutUpsert(StringInfo out, TupleTableSlot* row, const List* arbiters) {
    codec_.WriteSized(out, row);
    Put(out, list_length(arbiters));
    for (int i = 0; i < list_length(arbiters); ++i) {
      Put(out, list_nth_oid(arbiters, i));
    }
  }

  void AfterUpsert(UpsertedRow& row, const RowVersion& found) {
    if (found.row.data() != nullptr) {
      row.outcome = UpsertedRow::Outcome::kConflicts;
      row.kept = KeepRow(found);
    } else {
      AfterInsert({&row.row, 1});
      row.outcome = UpsertedRow::Outcome::kInserted;
      row.kept = Keep(found.group, found.tid, row.row);
    }
  }

  void AfterInsert(std::span<TupleTableSlot*> rows) {
    NoteNewVersion(relation_->rd_id, command_);
    for (const int group : OtherCopies()) {
      for (TupleTableSlot* row : rows) {
        StringInfo out = Begin(Op::kAppend, group);
        codec_.WriteSized(out, row);
        if (out->len > kBatchBytes) {
          Call(group);
        }
      }
    }
    pgstat_count_heap_insert(relation_, static_cast<PgStat_Counter>(rows.size()));
  }

  // The result of a write. A deletion has no row.
  ItemPointerData Keep(int group, ItemPointerData tid, TupleTableSlot* row,
                       int64 replaces = kNoKeptRow) {
    StringInfo bytes = makeStringInfo();
    if (row != nullptr) {
      codec_.Write(bytes, row);
      row->tts_tableOid = relation_->rd_id;
    }
    return KeepRow({.group = group,
                    .tid = tid,
                    .row = row == nullptr ? std::string_view() : BytesOf(*bytes),
                    .written_to = relation_->rd_id,
                    .written_by = command_,
                    .replaces = replaces});
  }

  static TM_Result Outcome(TM_Result result, const TM_FailureData& data, TM_FailureData* failure) {
    *failure = data;
    // MERGE asks whether it was this transaction that changed the row.
    if (result == TM_SelfModified && g_merged) {
      RefuseOnStandby("change a row twice with MERGE");
      failure->xmax = GetCurrentTransactionId();
    }
    return result;
  }
  static TM_Result GetOutcome(StringInfo reply, ItemPointer tid, TM_FailureData* failure) {
    const auto result = Get<TM_Result>(reply);
    return Outcome(result, {*tid, InvalidTransactionId, Get<CommandId>(reply), Get<bool>(reply)},
                   failure);
  }

  TableWriter* sibling_ = nullptr;
};

// The executor calls in the memory of the whole query.
template <typename F>
void WithWriter(Relation relation, CommandId command, F body) {
  MemoryContext scratch = NewContext(CurrentMemoryContext);
  InContext(scratch, [&] {
    TableWriter writer(relation, command);
    body(writer);
  });
  MemoryContextDelete(scratch);
}

void InsertRows(Relation relation, TupleTableSlot** rows, int count, CommandId command,
                int /*options*/, BulkInsertStateData* /*bulk*/) {
  WithWriter(relation, command, [&](TableWriter& writer) {
    if (OidIsValid(relation->rd_rel->relrewrite)) {
      ReportRewrite();
    } else {
      KeepIndexesEmpty(relation);
    }
    NoteCopiedRows(relation);
    writer.Insert({rows, rows + count});
  });
}

void InsertUnlessConflict(Relation relation, TupleTableSlot* row, CommandId command,
                          int /*options*/, BulkInsertStateData* /*bulk*/, uint32 /*token*/) {
  List* arbiters = TakeArbiters();
  PreparePartition(relation);
  UpsertedRow done = {.row = row};
  WithWriter(relation, command, [&](TableWriter& writer) {
    if (arbiters == NIL) {
      writer.Insert({&row, 1});
    } else {
      writer.Upsert(done, arbiters);
    }
  });
  row->tts_tableOid = relation->rd_id;
  if (done.outcome == UpsertedRow::Outcome::kInserted) {
    row->tts_tid = done.kept;
  } else if (done.outcome == UpsertedRow::Outcome::kConflicts) {
    row->tts_tid = kUnkeptRow;
    ReportConflict(done.kept);
  }
  list_free(arbiters);
}

TM_Result ChangeRow(Relation relation, ItemPointer tid, TupleTableSlot* row, CommandId command,
                    Snapshot /*snapshot*/, Snapshot crosscheck, bool /*wait*/,
                    TM_FailureData* failure, LockTupleMode* mode, compat::UpdatedIndexes* indexes) {
  TM_Result result = TM_Ok;
  *indexes = {};
  WithWriter(relation, command, [&](TableWriter& writer) {
    result = writer.Change(tid, row, crosscheck != nullptr, failure, mode);
  });
  return result;
}

bool FetchRow(Relation relation, ItemPointer tid, Snapshot /*snapshot*/, TupleTableSlot* slot) {
  WithWriter(relation, InvalidCommandId, [&](TableWriter& writer) { writer.Fetch(*tid, slot); });
  return true;
}

TableWriter::Inspection InspectRow(const TupleTableSlot* row) {
  TableWriter::Inspection found = {};
  Relation relation = table_open(row->tts_tableOid, NoLock);
  WithWriter(relation, GetCurrentCommandId(false),
             [&](TableWriter& writer) { found = writer.Inspect(row->tts_tid); });
  table_close(relation, NoLock);
  return found;
}

// A foreign key is checked again after an update if the old version is the transaction's own.
Datum SystemColumn(TupleTableSlot* row, int number, bool* is_null) {
  if (number != MinTransactionIdAttributeNumber) {
    RefuseSystemColumns();
  }
  *is_null = false;
  RowVersion version;
  MemoryContext scratch = NewContext(CurrentMemoryContext);
  InContext(scratch, [&] { version = KeptRow(row->tts_tid); });
  MemoryContextDelete(scratch);
  const bool own = MayBeOwnVersion(row->tts_tableOid, version) &&
                   (version.origin == RowOrigin::kOwn || InspectRow(row).own);
  if (own) {
    RefuseOnStandby("change a row with a foreign key twice");
  }
  return TransactionIdGetDatum(own ? GetCurrentTransactionId() : FrozenTransactionId);
}

}  // namespace

void SetRowCallbacks(TableAmRoutine& routine) {
  static TupleTableSlotOps slot_ops = TTSOpsVirtual;
  slot_ops.getsysattr = SystemColumn;
  // ANALYZE sorts its sample by tid.
  slot_ops.copy_heap_tuple = [](TupleTableSlot* slot) {
    HeapTuple copy = TTSOpsVirtual.copy_heap_tuple(slot);
    copy->t_self = kUnkeptRow;
    return copy;
  };
  compat::DeriveOwnershipFromXmin(slot_ops);
  routine.slot_callbacks = [](Relation) -> const TupleTableSlotOps* { return &slot_ops; };
  routine.multi_insert = InsertRows;
  routine.tuple_insert = [](Relation relation, TupleTableSlot* row, auto... rest) {
    if (const std::optional<ItemPointerData> done = TakeExpectedInsert(relation->rd_id)) {
      row->tts_tid = *done;
    } else {
      InsertRows(relation, &row, 1, rest...);
    }
  };
  routine.tuple_insert_speculative = InsertUnlessConflict;
  routine.tuple_complete_speculative = [](auto...) {};
  routine.tuple_update = ChangeRow;
  routine.tuple_delete = [](Relation relation, ItemPointer tid, CommandId command, Snapshot,
                            Snapshot crosscheck, bool, TM_FailureData* failure,
                            bool leaves_partition) {
    TM_Result result = TM_Ok;
    LockTupleMode mode = LockTupleExclusive;
    WithWriter(relation, command, [&](TableWriter& writer) {
      result = writer.Change(tid, nullptr, crosscheck != nullptr, failure, &mode, leaves_partition);
    });
    return result;
  };
  routine.tuple_lock = [](Relation relation, ItemPointer tid, Snapshot, TupleTableSlot* slot,
                          CommandId command, auto... rest) {
    TM_Result result = TM_Ok;
    WithWriter(relation, command,
               [&](TableWriter& writer) { result = writer.Lock(tid, slot, rest...); });
    return result;
  };
  routine.tuple_fetch_row_version = FetchRow;
  // The group has checked a conflicting row against the transaction's snapshot. Only the check of a
  // foreign key asks with SnapshotSelf, and it skips a row for which the answer is no.
  routine.tuple_satisfies_snapshot = [](Relation, TupleTableSlot* row, Snapshot snapshot) {
    return snapshot != SnapshotSelf || (!HasLockedParents(row->tts_tableOid, row->tts_tid) &&
                                        (!MayBeReplaced(row->tts_tid) || InspectRow(row).live));
  };
  routine.index_fetch_tuple = [](IndexFetchTableData* fetch, ItemPointer tid, Snapshot dirty,
                                 TupleTableSlot* slot, bool*, bool*) {
    dirty->xmin = dirty->xmax = InvalidTransactionId;  // the group has waited for other writers
    return FetchRow(fetch->rel, tid, dirty, slot);
  };
}

Size UpsertAhead(CommandId command, bool shares_table, std::span<UpsertedRow> rows) {
  Size count = 0;
  WithWriter(rows[0].target->ri_RelationDesc, command,
             [&](TableWriter& writer) { count = writer.UpsertAhead(rows, shares_table); });
  return count;
}

void NoteMerge() {
  g_merged = true;
}

void FlushInserts() {
  Exchange(Writers());
}

void FlushWritesOf(const EState* executor) {
  const auto any_distributed = [](const List* targets) {
    bool any = false;
    for (const ResultRelInfo* target : Each<ResultRelInfo>(targets)) {
      any = any || IsDistributed(target->ri_RelationDesc);
    }
    return any;
  };
  if (executor == nullptr || executor->es_opened_result_relations == NIL ||
      any_distributed(executor->es_opened_result_relations) ||
      any_distributed(executor->es_tuple_routing_result_relations)) {
    FlushInserts();
  }
}

void ResetRowState() {
  g_numbered = 0;
  g_merged = false;
  ForgetExpectedUpsert();
  ForgetWrites();
  ForgetForeignKeyBatches();
}

}  // namespace pgquorum::sharding
