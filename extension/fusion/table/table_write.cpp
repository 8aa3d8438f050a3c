// Changing rows: insert, update, delete. The engine says kWait, and waiting is done here
// (row_locks.h), between two of its calls.
#include "extension/fusion/table/table_am.h"

#include "extension/fusion/engine/mixed.h"
#include "extension/fusion/table/row_locks.h"
#include "extension/fusion/engine/serializable.h"
#include "extension/fusion/engine/speculation.h"
#include "extension/fusion/standby/upserts.h"

extern "C" {
#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/index.h"
#include "common/pg_prng.h"
#include "executor/tuptable.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/latch.h"
#include "utils/datum.h"
#include "utils/syscache.h"
}

#include "extension/hooks/events.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/compat_access.h"
#include "extension/hooks/interfaces.h"

namespace pgquorum::fusion::server {
namespace {

RowBytes NewRowOf(Relation rel, TupleTableSlot* slot, const Writer& writer) {
  bool owned = false;
  HeapTuple tuple = ExecFetchSlotHeapTuple(slot, true, &owned);
  RowBytes row = BytesOf(rel, tuple, writer.word, nullptr);
  HeapTupleHeaderSetXmax(tuple->t_data, InvalidTransactionId);  // see Update
  if (owned) {
    pfree(tuple);
  }
  return row;
}

std::size_t ReserveOf(Relation rel) {
  return static_cast<std::size_t>(RelationGetTargetPageFreeSpace(rel, HEAP_DEFAULT_FILLFACTOR));
}

void NoteInserted(Relation rel, TupleTableSlot* slot, RowAddress at) {
  SetTid(&slot->tts_tid, at);
  slot->tts_tableOid = RelationGetRelid(rel);
}

void InsertAs(Relation rel, TupleTableSlot* slot, const Writer& writer) {
  RowBytes row = NewRowOf(rel, slot, writer);
  Engine& engine = Use();
  uint64_t segment = SegmentOf(rel);
  auto at = pg::Boundary([&]() -> Result<RowAddress> {
    Result<TableStore*> table = engine.Table(segment);
    return table.ok() ? table.value()->Insert(AsNewRow(row), writer, ReserveOf(rel))
                      : table.status();
  });
  Release(rel, row, true);
  AskReaders(rel, nullptr);
  NoteSameKeys(rel, {});  // the place may have been that of an updated row
  NoteInserted(rel, slot, at);
  pgstat_count_heap_insert(rel, 1);
}

void Insert(Relation rel, TupleTableSlot* slot, CommandId command, int, BulkInsertStateData*) {
  if (!TakeStoredRow(rel)) {
    NoteFusionRows(rel);
    InsertAs(rel, slot, CurrentWriter(command));
  }
}

// COPY brings up to a thousand rows, 64 kB in all.
void MultiInsert(Relation rel, TupleTableSlot** slots, int count, CommandId command, int,
                 BulkInsertStateData*) {
  NoteFusionRows(rel);
  Writer writer = CurrentWriter(command);
  auto* rows = static_cast<RowBytes*>(palloc(static_cast<Size>(count) * sizeof(RowBytes)));
  auto* places = static_cast<RowAddress*>(palloc(static_cast<Size>(count) * sizeof(RowAddress)));
  for (int i = 0; i < count; ++i) {
    CHECK_FOR_INTERRUPTS();
    rows[i] = NewRowOf(rel, slots[i], writer);
  }
  Engine& engine = Use();
  uint64_t segment = SegmentOf(rel);
  pg::Boundary([&]() -> Status {
    Result<TableStore*> table = engine.Table(segment);
    if (!table.ok()) {
      return table.status();
    }
    std::vector<NewRow> fresh;
    fresh.reserve(static_cast<std::size_t>(count));
    for (int i = 0; i < count; ++i) {
      fresh.push_back(AsNewRow(rows[i]));
    }
    return table.value()->InsertMany(fresh, writer, places, ReserveOf(rel));
  });
  AskReaders(rel, nullptr);
  NoteSameKeys(rel, {});
  for (int i = 0; i < count; ++i) {
    Release(rel, rows[i], true);
    NoteInserted(rel, slots[i], places[i]);
  }
  pgstat_count_heap_insert(rel, count);
  pfree(places);
  pfree(rows);
}

// Whether others can meet a speculative row that will be taken back: by its entry in one unique
// index before it loses in the next, or under an exclusion constraint, which is checked afterwards.
bool MayExposeLoser(Relation rel) {
  bool found = false;
  int unique = 0;
  List* indexes = RelationGetIndexList(rel);
  ListCell* cell;
  foreach (cell, indexes) {
    if (HeapTuple row = SearchSysCache1(INDEXRELID, ObjectIdGetDatum(lfirst_oid(cell)))) {
      const auto* index = reinterpret_cast<Form_pg_index>(GETSTRUCT(row));
      found = found || index->indisexclusion || (index->indisunique && ++unique > 1);
      ReleaseSysCache(row);
    }
  }
  list_free(indexes);
  return found;
}

// Two speculative rows that meet are both taken back. A random pause keeps that from repeating.
void BackOffAfterSpeculation(bool succeeded) {
  constexpr uint64 kLongestMs = 63;
  static uint64 limit_ms = 0;
  limit_ms = succeeded ? 0 : std::min(2 * limit_ms + 1, kLongestMs);
  if (const uint64 pause_ms = pg_prng_uint64_range(&pg_global_prng_state, 0, limit_ms)) {
    WaitLatch(nullptr, WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, static_cast<long>(pause_ms),
              PG_WAIT_EXTENSION);
  }
}

// ON CONFLICT: the entries of the unique indexes are made afterwards, and when one of them finds
// another row, this one is taken back. Nobody needs the token: who meets the row waits for its
// word.
void InsertSpeculative(Relation rel, TupleTableSlot* slot, CommandId command, int,
                       BulkInsertStateData*, uint32) {
  NoteFusionRows(rel);
  InsertAs(rel, slot, MayExposeLoser(rel) ? BeginSpeculation(command) : CurrentWriter(command));
}

void CompleteSpeculative(Relation rel, TupleTableSlot* slot, uint32, bool succeeded) {
  const bool own_word = MayExposeLoser(rel);
  if (succeeded && !own_word) {
    return;
  }
  Engine& engine = Use();
  uint64_t segment = SegmentOf(rel);
  RowAddress at = AddressOf(&slot->tts_tid);
  if (!ReadScratch(engine, rel, at)) {
    elog(ERROR, "a speculative row of a fusion table is gone");
  }
  const Writer writer = {CreatorOf(HeaderOfVersion(engine.scratch)), GetCurrentCommandId(true)};
  if (!succeeded) {
    pg::Boundary([&]() -> Status {
      Result<TableStore*> table = engine.Table(segment);
      return table.ok() ? table.value()->TakeBack(at, writer) : table.status();
    });
  }
  if (own_word) {
    EndSpeculation(writer.word, succeeded);
    BackOffAfterSpeculation(succeeded);
  }
}

// A version of another snapshot's than the statement's is not to be changed: foreign keys of
// REPEATABLE READ transactions ask for it.
bool PassesCrosscheck(Engine& engine, Relation rel, RowAddress at, SnapshotData* crosscheck) {
  if (crosscheck == nullptr) {
    return true;
  }
  View view = ViewOf(crosscheck);
  return !ReadScratch(engine, rel, at) ||
         pg::Boundary([&] { return Shows(engine, view, HeaderOfVersion(engine.scratch)); });
}

struct Change {
  Relation rel;
  RowAddress at;
  RowLock lock;
  bool removal;
  bool moved;
  RowBytes row;
  bool same_keys;  // no indexed column changes
};

// What a change came to; `at`: of the new version.
Replaced Carry(Engine& engine, const Change& change, const Writer& writer) {
  uint64_t segment = SegmentOf(change.rel);
  return pg::Boundary([&]() -> Result<Replaced> {
    Result<TableStore*> table = engine.Table(segment);
    if (!table.ok()) {
      return table.status();
    }
    if (!change.removal) {
      NewRow row = AsNewRow(change.row);
      row.same_keys = change.same_keys;
      return table.value()->Replace(change.at, row, change.lock, writer, engine.visibility);
    }
    Result<Touch> touch = table.value()->Remove(change.at, writer, engine.visibility, change.moved);
    return touch.ok() ? Result<Replaced>(Replaced{touch.value(), change.at}) : touch.status();
  });
}

TM_Result Apply(const Change& change, CommandId command, SnapshotData* crosscheck, bool wait,
                TM_FailureData* failure, Replaced& done) {
  NoteFusionRows(change.rel);
  Writer writer = CurrentWriter(command);
  Engine& engine = Use();
  if (!PassesCrosscheck(engine, change.rel, change.at, crosscheck)) {
    return FailAs(engine, change.rel, change.at, Touch{TouchResult::kReplaced}, failure);
  }
  RowWait waiting(change.rel, change.at, change.lock);
  for (;;) {
    done = Carry(engine, change, writer);
    if (done.touch.result == TouchResult::kWait && wait) {
      waiting.Wait(done.touch, Patience::kWait);
      continue;
    }
    waiting.Done();
    switch (done.touch.result) {
      case TouchResult::kOk:
        hooks::g_router.note_changed_page(RelationGetRelid(change.rel), change.at.block());
        return TM_Ok;
      case TouchResult::kWait:
        return TM_BeingModified;
      default:
        return FailAs(engine, change.rel, change.at, done.touch, failure);
    }
  }
}

TM_Result Delete(Relation rel, ItemPointer tid, CommandId command, SnapshotData*,
                 SnapshotData* crosscheck, bool wait, TM_FailureData* failure, bool moves) {
  Change change{rel, AddressOf(tid), RowLock::kUpdate, true, moves, {}, false};
  Replaced made = {};
  TM_Result result = Apply(change, command, crosscheck, wait, failure, made);
  if (result == TM_Ok) {
    AskReaders(rel, &change.at);
    pgstat_count_heap_delete(rel);
  }
  return result;
}

// Whether a column has another value: of those that a unique index could be referenced by, or that
// any index has.
bool KeyChanges(Engine& engine, Relation rel, RowAddress at, HeapTuple fresh,
                IndexAttrBitmapKind columns) {
  Bitmapset* key = RelationGetIndexAttrBitmap(rel, columns);
  if (key == nullptr || !ReadScratch(engine, rel, at)) {
    return false;
  }
  std::size_t length = engine.scratch.size();
  auto* copy = static_cast<char*>(palloc(length));
  memcpy(copy, engine.scratch.data(), length);
  HeapTupleData old;
  MakeTuple(rel, copy, length, at, &old);
  bool changes = false;
  int column = -1;
  while (!changes && (column = bms_next_member(key, column)) >= 0) {
    auto number = static_cast<AttrNumber>(column + FirstLowInvalidHeapAttributeNumber);
    if (number <= 0) {
      changes = true;  // a whole row or a system column
      break;
    }
    bool null_before;
    bool null_now;
    Datum before = heap_getattr(&old, number, RelationGetDescr(rel), &null_before);
    Datum now = heap_getattr(fresh, number, RelationGetDescr(rel), &null_now);
    Form_pg_attribute attribute = TupleDescAttr(RelationGetDescr(rel), number - 1);
    changes = null_before != null_now ||
              (!null_before && !datumIsEqual(before, now, attribute->attbyval, attribute->attlen));
  }
  pfree(copy);
  bms_free(key);
  return changes;
}

TM_Result Update(Relation rel, ItemPointer tid, TupleTableSlot* slot, CommandId command,
                 SnapshotData*, SnapshotData* crosscheck, bool wait, TM_FailureData* failure,
                 LockTupleMode* mode, compat::UpdatedIndexes* update_indexes) {
  bool owned = false;
  HeapTuple tuple = ExecFetchSlotHeapTuple(slot, true, &owned);
  RowAddress at = AddressOf(tid);
  RowBytes row = BytesOf(rel, tuple, CurrentWriter(command).word, &at);
  Change change{rel, at, RowLock::kNoKeyUpdate, false, false, row, false};
  change.same_keys = !KeyChanges(Use(), rel, change.at, tuple, compat::kIndexedColumns);
  if (!change.same_keys && KeyChanges(Use(), rel, change.at, tuple, INDEX_ATTR_BITMAP_KEY)) {
    change.lock = RowLock::kUpdate;
  }
  *mode = change.lock == RowLock::kUpdate ? LockTupleExclusive : LockTupleNoKeyExclusive;
  Replaced made = {};
  TM_Result result = Apply(change, command, crosscheck, wait, failure, made);
  Release(rel, change.row, result == TM_Ok);
  // As of ordinary tables: by RETURNING xmax = 0 INSERT … ON CONFLICT tells which rows are new.
  HeapTupleHeaderSetXmax(tuple->t_data,
                         made.touch.held ? FrozenTransactionId : InvalidTransactionId);
  if (owned) {
    pfree(tuple);
  }
  *update_indexes = result == TM_Ok && !made.hot ? compat::kAllIndexes : compat::UpdatedIndexes();
  if (result == TM_Ok) {
    AskReaders(rel, &at);
    NoteSameKeys(rel, change.same_keys ? made.at : RowAddress{});
    SetTid(&slot->tts_tid, made.at);
    slot->tts_tableOid = RelationGetRelid(rel);
    compat::CountUpdate(rel, made.hot, made.at.block() != at.block());
    pgstat_update_heap_dead_tuples(rel, static_cast<int>(made.pruned));
  }
  return result;
}

}  // namespace

void FillWrites(TableAmRoutine& routine) {
  routine.tuple_insert = Insert;
  routine.tuple_insert_speculative = InsertSpeculative;
  routine.tuple_complete_speculative = CompleteSpeculative;
  routine.multi_insert = MultiInsert;
  routine.tuple_delete = Delete;
  routine.tuple_update = Update;
}

}  // namespace pgquorum::fusion::server
