#include "extension/sharding/table/rows.h"

#include "extension/sharding/codec.h"
#include "extension/sharding/locks.h"
#include "extension/sharding/session/participant.h"
#include "extension/sharding/session/snapshot.h"
#include "extension/sharding/table/ddl.h"
#include "extension/sharding/table/indexes.h"
#include "extension/sharding/table/row_versions.h"
#include "pgcommon/compat_executor.h"

extern "C" {
#include "pgstat.h"
#include "utils/datum.h"
}

#include "pgcommon/compat_access.h"

#include <bitset>
#include <span>

namespace pgquorum::sharding {
namespace {

// Until these, a group need not be asked what the transaction has done with a row.
CommandId g_first_write = InvalidCommandId;
bool g_replaced_rows = false;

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
        triggers != nullptr && (triggers->trig_insert_after_row || triggers->trig_insert_new_table);
    if (rows.size() > 1) {
      PinChunks(LockKind::kAllChunks);
    }
    GroupSet groups;
    for (TupleTableSlot* row : rows) {
      const int group = GroupOf(row);
      StringInfo out = Begin(needs_tids ? Op::kInsert : Op::kAppend, group);
      codec_.WriteSized(out, row);
      groups = needs_tids || table_.is_reference() || out->len > kBatchBytes
                   ? groups | GroupSet::Of(group)
                   : groups;
      row->tts_tableOid = relation_->rd_id;
      row->tts_tid = kUnkeptRow;
    }
    Exchange(groups.empty() ? groups : Writers());
    for (const int group : needs_tids ? groups : GroupSet()) {
      StringInfoData reply = At(group).link().Reply();
      for (TupleTableSlot* row : rows) {
        row->tts_tid = GroupOf(row) == group ? Keep(group, GetTid(&reply), row) : row->tts_tid;
      }
    }
    AfterInsert(rows);
  }

  void Upsert(TupleTableSlot* row, const List* arbiters) {
    const int group = GroupOf(row);
    StringInfo out = Begin(Op::kUpsert, group);
    codec_.WriteSized(out, row);
    Put(out, list_length(arbiters));
    for (int i = 0; i < list_length(arbiters); ++i) {
      Put(out, list_nth_oid(arbiters, i));
    }
    StringInfoData reply = Call(group);
    const RowVersion found = {group, GetTid(&reply), GetBytes(&reply)};
    if (found.row.data() != nullptr) {
      row->tts_tid = kUnkeptRow;
      return ReportConflict(KeepRow(found));
    }
    row->tts_tid = Keep(group, found.tid, row);
    AfterInsert({&row, 1});
  }

  // Deletes the row if there is no new one.
  TM_Result Change(ItemPointer tid, TupleTableSlot* row, bool crosscheck, TM_FailureData* failure,
                   LockTupleMode* mode) {
    const RowVersion old = Locate(*tid, row);
    const auto put_new = [&](StringInfo out) {
      row == nullptr ? PutBytes(out, {}) : codec_.WriteSized(out, row);
    };
    StringInfo out = Begin(Op::kChange, old.group);
    PutTid(out, old.tid);
    Put(out, crosscheck);
    put_new(out);
    g_replaced_rows = true;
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
      put_new(out);
    }
    Exchange(OtherCopies());
    return result;
  }

  TM_Result Lock(ItemPointer tid, TupleTableSlot* slot, LockTupleMode mode, LockWaitPolicy policy,
                 uint8 flags, TM_FailureData* failure) {
    const RowVersion old = Locate(*tid);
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
    return result;
  }

  void Fetch(ItemPointerData tid, TupleTableSlot* slot) {
    codec_.Read(KeptRow(tid).row, slot);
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
    g_first_write = Min(g_first_write, command_);
    StringInfo out = At(group).Queue(Access::kWrite);
    Put(out, op, table_.id, chunk_, command_);
    return out;
  }

  void AfterInsert(std::span<TupleTableSlot*> rows) {
    for (const int group : OtherCopies()) {
      for (TupleTableSlot* row : rows) {
        codec_.WriteSized(Begin(Op::kAppend, group), row);
      }
    }
    pgstat_count_heap_insert(relation_, static_cast<PgStat_Counter>(rows.size()));
  }

  ItemPointerData Keep(int group, ItemPointerData tid, TupleTableSlot* row) {
    StringInfo bytes = makeStringInfo();
    codec_.Write(bytes, row);
    row->tts_tableOid = relation_->rd_id;
    return KeepRow({group, tid, BytesOf(*bytes)});
  }

  static TM_Result GetOutcome(StringInfo reply, ItemPointer tid, TM_FailureData* failure) {
    const auto result = Get<TM_Result>(reply);
    // MERGE asks whether a self-modified row was changed by this transaction.
    *failure = {*tid, result == TM_SelfModified ? GetCurrentTransactionId() : InvalidTransactionId,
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
  WithWriter(relation, command, [&](TableWriter& writer) {
    arbiters == NIL ? writer.Insert({&row, 1}) : writer.Upsert(row, arbiters);
  });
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
  const bool own = g_first_write < GetCurrentCommandId(false) && InspectRow(row).own;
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
    InsertRows(relation, &row, 1, rest...);
  };
  routine.tuple_insert_speculative = InsertUnlessConflict;
  routine.tuple_complete_speculative = [](auto...) {};
  routine.tuple_update = ChangeRow;
  routine.tuple_delete = [](Relation relation, ItemPointer tid, CommandId command,
                            Snapshot snapshot, Snapshot crosscheck, bool wait,
                            TM_FailureData* failure, bool) {
    LockTupleMode mode = LockTupleExclusive;
    compat::UpdatedIndexes indexes = {};
    return ChangeRow(relation, tid, nullptr, command, snapshot, crosscheck, wait, failure, &mode,
                     &indexes);
  };
  routine.tuple_lock = [](Relation relation, ItemPointer tid, Snapshot, TupleTableSlot* slot,
                          CommandId command, auto... rest) {
    TM_Result result = TM_Ok;
    WithWriter(relation, command,
               [&](TableWriter& writer) { result = writer.Lock(tid, slot, rest...); });
    return result;
  };
  routine.tuple_fetch_row_version = FetchRow;
  // The group has checked a conflicting row against the transaction's snapshot.
  routine.tuple_satisfies_snapshot = [](Relation, TupleTableSlot* row, Snapshot snapshot) {
    return snapshot != SnapshotSelf || !g_replaced_rows || InspectRow(row).live;
  };
  routine.index_fetch_tuple = [](IndexFetchTableData* fetch, ItemPointer tid, Snapshot dirty,
                                 TupleTableSlot* slot, bool*, bool*) {
    dirty->xmin = dirty->xmax = InvalidTransactionId;  // the group has waited for other writers
    return FetchRow(fetch->rel, tid, dirty, slot);
  };
}

void FlushInserts() {
  Exchange(Writers());
}

void ResetRowState() {
  g_first_write = InvalidCommandId;
  g_replaced_rows = false;
}

}  // namespace pgquorum::sharding
