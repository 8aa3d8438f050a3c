// Sends a transaction's inserts, updates and deletes to its branches, in the order of its commands.
// They are read from the row versions, none of which is pruned before the transaction ends.
#include <algorithm>
#include <string_view>
#include <tuple>

#include "extension/replication/ddl/branch_rows.h"

extern "C" {
#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_type.h"
#include "executor/tuptable.h"
#include "storage/bufmgr.h"
#include "utils/builtins.h"
#include "utils/snapmgr.h"
#include "utils/tuplesort.h"
}

#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/metadata/table_rules.h"
#include "bgworkers/replication/remote/site_branches.h"
#include "pgcommon/exact_text.h"

namespace pgquorum::replication::server {

namespace {

// Of the changes that are remembered as sent while their statement is still running.
constexpr int kMaxSentBytes = 16 << 20;

// In one command, this order has the fewest rows with one unique value at a time.
constexpr BranchStep kStepsOfACommand[] = {BranchStep::kDelete, BranchStep::kUpdate,
                                           BranchStep::kInsert};
constexpr int64_t kStepCount = lengthof(kStepsOfACommand);

struct RowChange {
  int64_t order;  // the command, then the index in kStepsOfACommand
  int64_t leaf;
  int64_t place;
  int64_t successor;  // of an update

  auto position() const { return std::tuple(order, leaf, place); }
  BranchStep step() const { return kStepsOfACommand[order % kStepCount]; }
};
constexpr int kChangeFields = sizeof(RowChange) / sizeof(int64_t);

int64_t Packed(const ItemPointerData& place) {
  return int64_t{ItemPointerGetBlockNumber(&place)} << 16 | ItemPointerGetOffsetNumber(&place);
}

// Spills to disk beyond work_mem.
class SortedChanges {
 public:
  SortedChanges() {
    TupleDesc columns = CreateTemplateTupleDesc(kChangeFields);
    AttrNumber keys[kChangeFields];
    Oid operators[kChangeFields];
    Oid collations[kChangeFields] = {};
    bool nulls_first[kChangeFields] = {};
    for (AttrNumber i = 0; i < kChangeFields; ++i) {
      keys[i] = static_cast<AttrNumber>(i + 1);
      operators[i] = Int8LessOperator;
      TupleDescInitEntry(columns, keys[i], nullptr, INT8OID, -1, 0);
    }
    slot_ = MakeSingleTupleTableSlot(columns, &TTSOpsMinimalTuple);
    sort_ = tuplesort_begin_heap(columns, kChangeFields, keys, operators, collations, nulls_first,
                                 work_mem, nullptr, TUPLESORT_NONE);
  }

  void Add(const RowChange& change) {
    ExecClearTuple(slot_);
    int i = 0;
    for (int64_t field : {change.order, change.leaf, change.place, change.successor}) {
      slot_->tts_isnull[i] = false;
      slot_->tts_values[i++] = Int64GetDatum(field);
    }
    tuplesort_puttupleslot(sort_, ExecStoreVirtualTuple(slot_));
  }

  void Sort() { tuplesort_performsort(sort_); }

  bool Next(RowChange& change) {
    if (!tuplesort_gettupleslot(sort_, true, false, slot_, nullptr)) {
      return false;
    }
    slot_getallattrs(slot_);
    auto field = [&](int i) { return DatumGetInt64(slot_->tts_values[i]); };
    change = {field(0), field(1), field(2), field(3)};
    return true;
  }

  void End() {
    ExecDropSingleTupleTableSlot(slot_);
    tuplesort_end(sort_);
  }

 private:
  TupleTableSlot* slot_;
  Tuplesortstate* sort_;
};

// Adds what this transaction has done to a row version from command `since` on. False: the version
// does not tell.
bool CollectChanges(Relation leaf, HeapTuple row, Buffer buffer, CommandId since,
                    SortedChanges& changes) {
  RowChange found[2] = {};
  int count = 0;
  auto add = [&](CommandId command, BranchStep step, int64_t successor) {
    const auto rank = std::ranges::find(kStepsOfACommand, step) - kStepsOfACommand;
    if (command >= since) {
      found[count++] = {command * kStepCount + rank, RelationGetRelid(leaf), Packed(row->t_self),
                        successor};
    }
  };
  LockBuffer(buffer, BUFFER_LOCK_SHARE);
  HeapTupleHeader header = row->t_data;
  bool known = true;
  if (IsFrozenByOwnCopy(leaf, header)) {
    // A frozen row has room for one command ID, which a delete or a lock overwrites.
    const CommandId command = HeapTupleHeaderGetRawCommandId(header);
    known = command < since || !TransactionIdIsValid(HeapTupleHeaderGetRawXmax(header));
    add(command, BranchStep::kInsert, 0);
  } else if ((header->t_infomask & HEAP_UPDATED) == 0 &&
             TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(header))) {
    add(HeapTupleHeaderGetCmin(header), BranchStep::kInsert, 0);
  }
  if (IsDeletedByOwnTransaction(header)) {
    const bool updated = !HeapTupleHeaderIndicatesMovedPartitions(header) &&
                         !ItemPointerEquals(&header->t_ctid, &row->t_self);
    add(HeapTupleHeaderGetCmax(header), updated ? BranchStep::kUpdate : BranchStep::kDelete,
        updated ? Packed(header->t_ctid) : 0);
  }
  LockBuffer(buffer, BUFFER_LOCK_UNLOCK);
  for (int i = 0; i < count; ++i) {
    changes.Add(found[i]);
  }
  return known;
}

// Calls pgquorum_internal.receive_changes() in the branches, a batch at a time.
class ChangeSender {
 public:
  explicit ChangeSender(Oid table) : table_(table) {
    for (StringInfo text : {&steps_, &old_names_, &new_names_, &values_}) {
      initStringInfo(text);
    }
    // The key of one partition does not say in which partition a row is.
    Relation root = table_open(table, AccessShareLock);
    const Key key = KeyOf(root);
    for (int i = 0; i < RelationGetDescr(root)->natts; ++i) {
      Form_pg_attribute column = TupleDescAttr(RelationGetDescr(root), i);
      if (!Travels(column)) {
        continue;
      }
      char* name = pstrdup(NameStr(column->attname));
      new_columns_ = lappend(new_columns_, name);
      AppendElement(&new_names_, name);
      if (key.count == 0 || key.Has(column->attnum)) {
        old_columns_ = lappend(old_columns_, name);
        AppendElement(&old_names_, name);
      }
    }
    table_close(root, NoLock);
    Add(BranchStep::kBegin);
  }

  void Add(BranchStep step, Relation leaf = nullptr, HeapTuple old = nullptr,
           HeapTuple row = nullptr) {
    appendStringInfoChar(&steps_, static_cast<char>(step));
    AddRow(leaf, old, old_columns_);
    AddRow(leaf, row, new_columns_);
    if (step == BranchStep::kEnd || steps_.len + values_.len >= kBranchBatchBytes) {
      RunInBranches(psprintf("SELECT pgquorum_internal.receive_changes(%s, '%s', %s, %s, %s)",
                             TableLiteral(table_), steps_.data, ArrayLiteral(old_names_),
                             ArrayLiteral(new_names_), ArrayLiteral(values_)));
      resetStringInfo(&steps_);
      resetStringInfo(&values_);
    }
  }

 private:
  void AddRow(Relation leaf, HeapTuple row, List* columns) {
    if (row == nullptr) {
      return;
    }
    ListCell* cell = nullptr;
    foreach (cell, columns) {
      const auto* name = static_cast<const char*>(lfirst(cell));
      AppendValue(&values_, leaf, row, get_attnum(RelationGetRelid(leaf), name));
    }
    if (const Key key = KeyOf(leaf); key.count > 0) {
      ForgetKey(table_, KeyBytes(leaf, key, row));
    }
  }

  Oid table_;
  List* old_columns_ = NIL;  // their names
  List* new_columns_ = NIL;
  StringInfoData steps_ = {};
  StringInfoData old_names_ = {};
  StringInfoData new_names_ = {};
  StringInfoData values_ = {};
};

HeapTuple VersionAt(Relation leaf, int64_t place) {
  HeapTupleData row = {};
  row.t_self = {{static_cast<uint16>(place >> 32), static_cast<uint16>(place >> 16)},
                static_cast<OffsetNumber>(place)};
  Buffer buffer = InvalidBuffer;
  if (!heap_fetch(leaf, SnapshotAny, &row, &buffer, false)) {
    elog(ERROR, "a row version of table \"%s\" is gone", RelationGetRelationName(leaf));
  }
  HeapTuple copy = heap_copytuple(&row);
  ReleaseBuffer(buffer);
  return copy;
}

void SendRowChange(const RowChange& change, ChangeSender& sender) {
  Relation leaf = table_open(static_cast<Oid>(change.leaf), NoLock);
  HeapTuple row = VersionAt(leaf, change.place);
  if (change.step() == BranchStep::kInsert) {
    sender.Add(BranchStep::kInsert, leaf, nullptr, row);
  } else {
    sender.Add(change.step(), leaf, row,
               change.step() == BranchStep::kUpdate ? VersionAt(leaf, change.successor) : nullptr);
  }
  table_close(leaf, NoLock);
}

// Whether `change` is in the sorted `sent`. Skips the earlier ones.
bool WasSent(const RowChange& change, std::string_view& sent) {
  for (RowChange next = {}; sent.size() >= sizeof(next); sent.remove_prefix(sizeof(next))) {
    memcpy(&next, sent.data(), sizeof(next));
    if (next.position() >= change.position()) {
      return next.position() == change.position();
    }
  }
  return false;
}

// Appends all changes to `all`, unless it is null or full.
void SendSorted(Oid table, SortedChanges& changes, std::string_view sent, StringInfo all) {
  changes.Sort();
  ChangeSender sender(table);
  Repeat([&] {
    RowChange change = {};
    if (!changes.Next(change)) {
      return false;
    }
    if (!WasSent(change, sent)) {
      SendRowChange(change, sender);
    }
    if (all != nullptr && all->len <= kMaxSentBytes) {
      appendBinaryStringInfo(all, reinterpret_cast<const char*>(&change), sizeof(change));
    }
    return true;
  });
  sender.Add(BranchStep::kEnd);
}

}  // namespace

}  // namespace pgquorum::replication::server

// pgquorum_internal.send_row_changes(target regclass, since bigint, sent bytea, in_use boolean):
// the changes from command `since` on, but for those in `sent`. Returns all of them if the table is
// in use, as the next call's `sent`. Null: they cannot be told, or are too many to return.
PGQUORUM_FUNCTION(pgquorum_send_row_changes) {
  using namespace pgquorum::replication::server;
  const Oid table = PG_GETARG_OID(0);
  const auto since = static_cast<CommandId>(PG_GETARG_INT64(1));
  const bytea* sent = PG_GETARG_BYTEA_PP(2);
  SortedChanges changes;
  bool known = true;
  ForEachLeaf(table, [&](Relation leaf) {
    ForEachRow(leaf, SnapshotAny, [&](HeapTuple row, Buffer buffer) {
      known = known && CollectChanges(leaf, row, buffer, since, changes);
    });
  });
  StringInfo all = makeStringInfo();
  if (known) {
    const int level = pgquorum::pg::BeginPlainOutput();
    SendSorted(table, changes, {VARDATA_ANY(sent), VARSIZE_ANY_EXHDR(sent)},
               PG_GETARG_BOOL(3) ? all : nullptr);
    pgquorum::pg::EndPlainOutput(level);
  }
  changes.End();
  if (!known || all->len > kMaxSentBytes) {
    PG_RETURN_NULL();
  }
  PG_RETURN_BYTEA_P(cstring_to_text_with_len(all->data, all->len));
}

// pgquorum_internal.send_all_rows(target regclass): the branches update the rows whose keys they
// have, insert the others, and delete what is left.
PGQUORUM_FUNCTION(pgquorum_send_all_rows) {
  using namespace pgquorum::replication::server;
  const int level = pgquorum::pg::BeginPlainOutput();
  ChangeSender sender(PG_GETARG_OID(0));
  CommandCounterIncrement();
  PushActiveSnapshot(GetLatestSnapshot());
  ForEachLeaf(PG_GETARG_OID(0), [&](Relation leaf) {
    ForEachRow(leaf, GetActiveSnapshot(), [&](HeapTuple row, Buffer) {
      sender.Add(BranchStep::kReplace, leaf, nullptr, row);
    });
  });
  PopActiveSnapshot();
  sender.Add(BranchStep::kDeleteOthers);
  sender.Add(BranchStep::kEnd);
  pgquorum::pg::EndPlainOutput(level);
  PG_RETURN_VOID();
}
