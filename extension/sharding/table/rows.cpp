#include "extension/sharding/table/rows.h"

#include "extension/sharding/codec.h"
#include "extension/sharding/locks.h"
#include "extension/sharding/session/participant.h"
#include "extension/sharding/session/snapshot.h"
#include "extension/sharding/table/ddl.h"
#include "extension/sharding/table/indexes.h"
#include "extension/sharding/shard/numbered_rows.h"
#include "extension/sharding/table/parent_locks.h"
#include "extension/sharding/table/row_locks.h"
#include "extension/sharding/table/write_history.h"
#include "pgcommon/compat_executor.h"

extern "C" {
#include "pgstat.h"
#include "utils/datum.h"
}

#include "pgcommon/compat_access.h"

#include <algorithm>
#include <bitset>
#include <span>

namespace pgquorum::sharding {
namespace {

int g_numbered = 0;  // rows of this transaction

class TableWriter {
 public:
  TableWriter(Relation relation, CommandId command)
      : relation_(relation),
        table_(TableOf(relation)),
        command_(command),
        codec_(relation->rd_att) {
    if (!table_.is_reference()) {
      hash_ = KeyHash(TupleDescAttr(relation->rd_att, table_.key - 1)->atttypid, table_.chunks);
    }
  }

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
    bool flush = table_.is_reference();
    const bool has_numbers = g_numbered <= kMaxNumberedRows - std::ssize(rows);
    for (TupleTableSlot* row : rows) {
      const int group = GroupOf(row);
      row->tts_tableOid = relation_->rd_id;
      row->tts_tid = kUnkeptRow;
      StringInfo out = nullptr;
      if (needs_tids && has_numbers && TakesBatches(group)) {
        out = Begin(Op::kQueuedInsert, group);
        Put(out, ++g_numbered);
        row->tts_tid = KeepNew(group, NumberedTid(g_numbered), row);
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
        row->tts_tid = GroupOf(row) == group ? KeepNew(group, GetTid(&reply), row) : row->tts_tid;
      }
    }
    AfterInsert(rows);
  }

  UpsertedRow Upsert(TupleTableSlot* row, const List* arbiters) {
    const int group = GroupOf(row);
    PutUpsert(Begin(Op::kUpsert, group), row, arbiters);
    StringInfoData reply = Call(group);
    return AfterUpsert(row, {group, GetTid(&reply), GetBytes(&reply)});
  }

  Size UpsertAhead(std::span<UpsertedRow> rows, const List* arbiters, int lock) {
    const int group = GroupOf(rows[0].row);
    if (!TakesBatches(group)) {
      return 1;
    }
    Size count = 0;
    for (; count < rows.size() && GroupOf(rows[count].row) == group; ++count) {
      StringInfo out = Begin(Op::kUpsertAndLock, group);
      Put(out, lock);
      PutUpsert(out, rows[count].row, arbiters);
    }
    StringInfoData reply = Call(group);
    auto* locked = NewArray<std::string_view>(static_cast<int>(count));
    for (Size i = 0; i < count; ++i) {
      const RowVersion found = {group, GetTid(&reply), GetBytes(&reply),
                                Get<bool>(&reply) ? lock : kNoRowLock, command_};
      locked[i] = found.lock == kNoRowLock ? std::string_view() : found.row;
      // A second conflict with one row depends on what the first does with it.
      if (locked[i].empty() || std::count(locked, locked + i, found.row) == 0) {
        rows[i] = AfterUpsert(rows[i].row, found);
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
    NoteNewVersion(relation_->rd_id, command_);
    NoteReplacement(command_);
    *mode = row == nullptr ? LockTupleExclusive : LockTupleNoKeyExclusive;
    if (!crosscheck && !leaves_partition && IsStillLocked(old, *mode) &&
        g_numbered < kMaxNumberedRows && TakesBatches(old.group)) {
      QueueChange(old, row);
      return TM_Ok;
    }
    StringInfo out = Begin(Op::kChange, old.group);
    PutTid(out, old.tid);
    Put(out, (crosscheck ? kCrosscheck : 0) | (leaves_partition ? kLeavesPartition : 0));
    PutRowOrNull(out, row);
    StringInfoData reply = Call(old.group);
    const TM_Result result = GetOutcome(&reply, tid, failure);
    *mode = Get<LockTupleMode>(&reply);
    if (result != TM_Ok) {
      return result;
    }
    if (row != nullptr) {
      row->tts_tid = Keep(old.group, GetTid(&reply), row);
    }
    for (const int group : OtherCopies()) {
      out = Begin(Op::kMirror, group);
      PutBytes(out, old.row);
      PutRowOrNull(out, row);
    }
    Exchange(OtherCopies());
    return result;
  }

  TM_Result Lock(ItemPointer tid, TupleTableSlot* slot, LockTupleMode mode, LockWaitPolicy policy,
                 uint8 flags, TM_FailureData* failure) {
    const RowVersion old = Locate(*tid);
    if (IsStillLocked(old, mode)) {
      failure->traversed = false;
      Fetch(*tid, slot);
      return TM_Ok;
    }
    StringInfo out = Begin(Op::kLock, old.group);
    PutTid(out, old.tid);
    Put(out, mode, policy, flags);
    StringInfoData reply = Call(old.group);
    const TM_Result result = GetOutcome(&reply, tid, failure);
    if (result == TM_Invisible) {
      ereport(ERROR, (errcode(ERRCODE_CARDINALITY_VIOLATION),
                      errmsg("ON CONFLICT DO UPDATE cannot change a row twice"),
                      errhint("Remove the duplicates from the rows to insert.")));
    }
    if (result == TM_Ok && failure->traversed) {
      *tid = KeepRow({old.group, GetTid(&reply), GetBytes(&reply)});
    }
    Fetch(*tid, slot);
    const bool at_all_copies =
        result == TM_Ok && table_.is_reference() && mode == LockTupleExclusive;
    return at_all_copies && !LockOtherCopies(relation_, slot, command_, policy) ? TM_WouldBlock
                                                                                : result;
  }

  void Fetch(ItemPointerData tid, TupleTableSlot* slot) {
    const RowVersion version = KeptRow(tid);
    // Only an AFTER trigger asks for a new row, and COPY gives no earlier sign of its end.
    if (OidIsValid(version.inserted_into)) {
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
  // Sets chunk_. Writers of a reference table meet at its first copy.
  int GroupOf(TupleTableSlot* row) {
    if (table_.is_reference()) {
      return ActiveGroups().front();
    }
    bool is_null = false;
    const Datum key = slot_getattr(row, table_.key, &is_null);
    chunk_ = hash_.ChunkOf(key, is_null);
    if (!pinned_[static_cast<Size>(chunk_)]) {
      PinChunks(LockKind::kChunk, chunk_);
      pinned_.set(static_cast<Size>(chunk_));
    }
    return GroupOfChunk(chunk_);
  }

  GroupSet OtherCopies() const {
    return table_.is_reference() ? ActiveGroups() - GroupSet::Of(ActiveGroups().front())
                                 : GroupSet();
  }

  // Sets chunk_, and raises if `successor` has another key.
  RowVersion Locate(const ItemPointerData& tid, TupleTableSlot* successor = nullptr) {
    RowVersion version = KeptRow(tid);
    if (table_.is_reference()) {
      return version;
    }
    TupleTableSlot* old = MakeSingleTupleTableSlot(relation_->rd_att, &TTSOpsVirtual);
    codec_.Read(version.row, old);
    version.group = GroupOf(old);
    const FormData_pg_attribute* key = TupleDescAttr(relation_->rd_att, table_.key - 1);
    bool is_null = false;
    const Datum value = slot_getattr(successor != nullptr ? successor : old, table_.key, &is_null);
    if (is_null != old->tts_isnull[table_.key - 1] ||
        (!is_null &&
         !datum_image_eq(value, old->tts_values[table_.key - 1], key->attbyval, key->attlen))) {
      Unsupported(psprintf("cannot change the distribution key \"%s\" of table \"%s\"",
                           NameStr(key->attname), RelationGetRelationName(relation_)),
                  "Delete the row and insert it with the new key.");
    }
    ExecDropSingleTupleTableSlot(old);
    return version;
  }

  StringInfo Begin(Op op, int group) {
    RequireTransactionSnapshot(GroupSet::Of(group));
    StringInfo out = At(group).Queue(Access::kWrite);
    Put(out, op, table_.id, chunk_, command_);
    return out;
  }

  // The first copy of a reference table must answer before the others are written.
  bool TakesBatches(int group) const {
    RequireTransactionSnapshot(GroupSet::Of(group));
    return !table_.is_reference() && At(group).Supports(GroupLevel::kOperations);
  }

  void PutRowOrNull(StringInfo out, TupleTableSlot* row) {
    row == nullptr ? PutBytes(out, {}) : codec_.WriteSized(out, row);
  }

  void QueueChange(const RowVersion& old, TupleTableSlot* row) {
    const int number = row != nullptr && relation_->trigdesc != nullptr ? ++g_numbered : 0;
    StringInfo out = Begin(Op::kQueuedChange, old.group);
    Put(out, number);
    PutTid(out, old.tid);
    PutRowOrNull(out, row);
    if (row != nullptr) {
      row->tts_tid = number == 0 ? kUnkeptRow : Keep(old.group, NumberedTid(number), row);
    }
    if (out->len > kBatchBytes) {
      FlushInserts();
    }
  }

  void PutUpsert(StringInfo out, TupleTableSlot* row, const List* arbiters) {
    codec_.WriteSized(out, row);
    Put(out, list_length(arbiters));
    for (int i = 0; i < list_length(arbiters); ++i) {
      Put(out, list_nth_oid(arbiters, i));
    }
  }

  UpsertedRow AfterUpsert(TupleTableSlot* row, const RowVersion& found) {
    if (found.row.data() != nullptr) {
      return {row, UpsertedRow::Outcome::kConflicts, KeepRow(found)};
    }
    AfterInsert({&row, 1});
    return {row, UpsertedRow::Outcome::kInserted, KeepNew(found.group, found.tid, row)};
  }

  void AfterInsert(std::span<TupleTableSlot*> rows) {
    NoteNewVersion(relation_->rd_id, command_);
    for (const int group : OtherCopies()) {
      for (TupleTableSlot* row : rows) {
        codec_.WriteSized(Begin(Op::kAppend, group), row);
      }
    }
    pgstat_count_heap_insert(relation_, static_cast<PgStat_Counter>(rows.size()));
  }

  ItemPointerData Keep(int group, ItemPointerData tid, TupleTableSlot* row,
                       Oid inserted_into = InvalidOid) {
    StringInfo bytes = makeStringInfo();
    codec_.Write(bytes, row);
    row->tts_tableOid = relation_->rd_id;
    return KeepRow(
        {.group = group, .tid = tid, .row = BytesOf(*bytes), .inserted_into = inserted_into});
  }
  ItemPointerData KeepNew(int group, ItemPointerData tid, TupleTableSlot* row) {
    return Keep(group, tid, row, relation_->rd_id);
  }

  static TM_Result GetOutcome(StringInfo reply, ItemPointer tid, TM_FailureData* failure) {
    const auto result = Get<TM_Result>(reply);
    // MERGE asks whether a self-modified row was changed by this transaction.
    *failure = {*tid,
                result == TM_SelfModified && !OnStandby() ? GetCurrentTransactionId()
                                                          : InvalidTransactionId,
                Get<CommandId>(reply), Get<bool>(reply)};
    return result;
  }

  Relation relation_;
  Table table_;
  CommandId command_;
  RowCodec codec_;
  KeyHash hash_;
  int chunk_ = kReferenceChunk;
  std::bitset<kMaxChunks> pinned_;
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
    OidIsValid(relation->rd_rel->relrewrite) ? ReportRewrite() : KeepIndexesEmpty(relation);
    writer.Insert({rows, rows + count});
  });
}

void InsertUnlessConflict(Relation relation, TupleTableSlot* row, CommandId command,
                          int /*options*/, BulkInsertStateData* /*bulk*/, uint32 /*token*/) {
  List* arbiters = TakeArbiters();
  PreparePartition(relation);
  UpsertedRow done = TakeExpectedUpsert(relation->rd_id);
  if (done.outcome == UpsertedRow::Outcome::kUnknown) {
    WithWriter(relation, command, [&](TableWriter& writer) {
      if (arbiters == NIL) {
        return writer.Insert({&row, 1});
      }
      done = writer.Upsert(row, arbiters);
    });
  }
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
  const bool own = MayBeOwnVersion(row->tts_tableOid, row->tts_tid) && InspectRow(row).own;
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
  routine.multi_insert = [](Relation relation, auto... rest) {
    InsertRows(relation, rest...);
    // COPY fires these before it tells that it has ended.
    if (relation->trigdesc != nullptr && relation->trigdesc->trig_insert_after_statement) {
      FlushInserts();
    }
  };
  routine.tuple_insert = [](Relation relation, TupleTableSlot* row, auto... rest) {
    InsertRows(relation, &row, 1, rest...);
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

Size UpsertAhead(const ResultRelInfo* target, CommandId command, int lock,
                 std::span<UpsertedRow> rows) {
  Size count = 0;
  WithWriter(target->ri_RelationDesc, command, [&](TableWriter& writer) {
    count = writer.UpsertAhead(rows, target->ri_onConflictArbiterIndexes, lock);
  });
  return count;
}

void FlushInserts() {
  Exchange(Writers());
}

void ResetRowState() {
  g_numbered = 0;
  ForgetExpectedUpsert();
  ForgetWrites();
  ForgetLockedParents();
}

}  // namespace pgquorum::sharding
