#include "bgworkers/replication/apply/keyless_table.h"

#include <utility>

extern "C" {
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "miscadmin.h"
#include "storage/lock.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/apply/displaced_rows.h"
#include "bgworkers/replication/apply/execution.h"
#include "bgworkers/replication/apply/row_memory.h"
#include "bgworkers/replication/apply/row_search.h"
#include "bgworkers/replication/stream_status.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"

namespace pgquorum::replication::server {

namespace {

bool LockFoundRow(Relation leaf, TupleTableSlot* row) {
  ItemPointerData place = row->tts_tid;
  TM_FailureData failure;
  return table_tuple_lock(leaf, &place, GetActiveSnapshot(), row, GetCurrentCommandId(true),
                          LockTupleExclusive, LockWaitBlock, 0, &failure) == TM_Ok;
}

[[noreturn]] void RefuseImage(Oid table) {
  ereport(ERROR,
          (errcode(ERRCODE_DATA_EXCEPTION),
           errmsg("the history of table \"%s\" lacks the values of a row", get_rel_name(table)),
           errdetail("Its columns may have been changed at this site only.")));
  pg_unreachable();
}

}  // namespace

void KeylessTable::Reset(Oid table, const ApplyContext& context) {
  table_ = table;
  context_ = context;
  images_.clear();
  facts_.clear();
  places_.clear();
  checks_ = {};
}

void KeylessTable::Add(const RowImage& image) {
  pg::Boundary([&] {
    Datum& texts = images_[image.digest];
    texts = texts != 0 ? texts : image.texts;
  });
}

void KeylessTable::Add(const HistoryEntry& stored) {
  const keyless::Change removal = stored.entry.removal.value_or(keyless::Change());
  Add(RowImage{stored.entry.value});
  if (removal.before) {
    Add(RowImage{*removal.before, stored.before});
  }
  if (removal.after) {
    Add(RowImage{*removal.after, stored.after});
  }
}

void KeylessTable::LockOutWriters() const {
  LOCKTAG tag;
  SET_LOCKTAG_RELATION(tag, MyDatabaseId, table_);
  if (compat::HoldsLock(tag, ExclusiveLock)) {
    return;
  }
  // A user may be waiting for a row of this transaction. Whoever finds the deadlock gives up.
  const int level = NewGUCNestLevel();
  set_config_option("deadlock_timeout", "10ms", PGC_SUSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0,
                    false);
  LeavesOf(table_, ExclusiveLock);
  AtEOXact_GUC(true, level);
  ForgetRowMaps();
}

void KeylessTable::ReadEntries(const Stamp& since) {
  facts_.clear();
  unread_.clear();
  pg::Boundary([&] {
    for (const auto& [value, texts] : images_) {
      unread_.push_back(value);
    }
  });
  while (!unread_.empty()) {
    const keyless::Digest value = unread_.back();
    unread_.pop_back();
    if (facts_.contains(value)) {
      continue;
    }
    List* entries = ReadHistory(table_, &value);
    ListCell* cell = nullptr;
    foreach (cell, entries) {
      Add(*static_cast<HistoryEntry*>(lfirst(cell)));
    }
    pg::Boundary([&] {
      std::vector<keyless::Entry>& known = facts_[value].entries;
      for (int i = 0; i < list_length(entries); ++i) {
        known.push_back(static_cast<HistoryEntry*>(list_nth(entries, i))->entry);
      }
      for (const keyless::Digest& linked : keyless::LinkedValues(known, since)) {
        unread_.push_back(linked);
      }
    });
    NoteProgress();
  }
}

RowTexts KeylessTable::TextsOf(const keyless::Digest& value) const {
  const auto image = images_.find(value);
  if (image == images_.end() || image->second == 0) {
    RefuseImage(table_);
  }
  return TextsIn(image->second);
}

void KeylessTable::Fill(Relation relation, const keyless::Digest& value,
                        TupleTableSlot* slot) const {
  const RowTexts texts = TextsOf(value);
  List* columns = ImageColumns(relation);
  if (texts.count != list_length(columns)) {
    RefuseImage(table_);
  }
  ExecClearTuple(slot);
  memset(slot->tts_isnull, true, static_cast<Size>(slot->tts_tupleDescriptor->natts));
  for (int i = 0; i < texts.count; ++i) {
    const auto column = static_cast<AttrNumber>(list_nth_int(columns, i));
    if (texts.values[i] != nullptr) {
      slot->tts_values[column - 1] = FromText(relation, column, texts.values[i]);
      slot->tts_isnull[column - 1] = false;
    }
  }
  ExecStoreVirtualTuple(slot);
}

Relation KeylessTable::OpenLeafOf(const keyless::Digest& value) const {
  Relation table = table_open(table_, RowExclusiveLock);
  if (table->rd_rel->relkind != RELKIND_PARTITIONED_TABLE) {
    return table;
  }
  Execution run = BeginExecution(table);
  Fill(table, value, run.remote);
  return OpenPartition(table, run);
}

// Closes `leaf`.
void KeylessTable::ReadRowsIn(Relation leaf, const keyless::Digest& value,
                              keyless::ValueFacts& known) {
  Execution run = BeginExecution(leaf);
  const bool has_texts = images_.at(value) != 0;
  if (has_texts) {
    Fill(leaf, value, run.remote);
  }
  RowSearch search(leaf, value, has_texts ? run.remote : nullptr, run.local);
  while (search.Next()) {
    const Stamp written =
        StampHere(StampOf(WriterOf(run.local)), context_.own_site, context_.stamp);
    pg::Boundary([&] {
      known.rows.push_back({written, places_.size()});
      places_.push_back({RelationGetRelid(leaf), run.local->tts_tid});
    });
  }
  search.End();
  EndExecution(run);
  table_close(leaf, NoLock);
}

void KeylessTable::ReadDisplacedRows(const keyless::Digest& value, keyless::ValueFacts& known) {
  ListCell* cell = nullptr;
  foreach (cell, DisplacedWithValue(table_, value)) {
    const auto& row = *static_cast<DisplacedKeyless*>(lfirst(cell));
    pg::Boundary([&] {
      known.rows.push_back({row.written, places_.size()});
      places_.push_back({InvalidOid, {}, row});
    });
  }
}

void KeylessTable::ReadRows() {
  PushActiveSnapshot(GetTransactionSnapshot());
  for (auto& fact : facts_) {
    InRowMemory([&] {
      ReadDisplacedRows(fact.first, fact.second);
      if (images_.at(fact.first) != 0) {
        ReadRowsIn(OpenLeafOf(fact.first), fact.first, fact.second);
        return;
      }
      ListCell* cell = nullptr;
      foreach (cell, LeavesOf(table_, RowExclusiveLock)) {
        ReadRowsIn(table_open(lfirst_oid(cell), NoLock), fact.first, fact.second);
      }
    });
  }
  PopActiveSnapshot();
}

bool KeylessTable::ApplyDirectly(const keyless::Change& change) {
  const keyless::Digest* after = change.after ? &*change.after : nullptr;
  if (!change.before) {
    Write(nullptr, after);
    return true;
  }
  PushActiveSnapshot(GetTransactionSnapshot());
  Relation leaf = OpenLeafOf(*change.before);
  Execution run = BeginExecution(leaf);
  Fill(leaf, *change.before, run.remote);
  RowSearch search(leaf, *change.before, run.remote, run.local);
  Stamp written;
  Place place = {RelationGetRelid(leaf), {}};
  bool found = false;
  while (!found && search.Next()) {
    place.row = run.local->tts_tid;
    written = StampHere(StampOf(WriterOf(run.local)), context_.own_site, context_.stamp);
    found = keyless::MayTake(change, written) && LockFoundRow(leaf, run.local);
  }
  search.End();
  EndExecution(run);
  table_close(leaf, NoLock);
  PopActiveSnapshot();
  if (found) {
    Write(&place, after);
    Put(keyless::OrdinaryEntry(change, written));
  }
  return found;
}

// Closes `leaf`.
void KeylessTable::WriteIn(Relation leaf, const Place* old, const keyless::Digest* value) {
  Execution run = BeginExecution(leaf);
  if (ItemPointerData row = old != nullptr ? old->row : ItemPointerData{};
      old != nullptr &&
      !table_tuple_fetch_row_version(leaf, &row, GetActiveSnapshot(), run.local)) {
    ereport(ERROR, (errcode(ERRCODE_TRIGGERED_DATA_CHANGE_VIOLATION),
                    errmsg("a row of table \"%s\" was changed by a trigger before it was applied",
                           RelationGetRelationName(leaf))));
  }
  if (value != nullptr) {
    Fill(leaf, *value, run.remote);
  }
  if (!context_.copied) {  // a copy checks its foreign keys at the end
    QueueReferences(std::exchange(
        checks_, ChecksOf(leaf, table_, old ? run.local : nullptr, value ? run.remote : nullptr)));
  }
  Execute(value == nullptr ? TableAction::kDelete
          : old == nullptr ? TableAction::kInsert
                           : TableAction::kUpdate,
          run);
  if (value != nullptr) {
    NoteWrittenRow(leaf, run.remote);
  }
  EndExecution(run);
  table_close(leaf, NoLock);
  CommandCounterIncrement();
}

void KeylessTable::Write(const Place* old, const keyless::Digest* value) {
  PushActiveSnapshot(GetTransactionSnapshot());
  Relation leaf = value != nullptr ? OpenLeafOf(*value) : nullptr;
  if (old != nullptr && !OidIsValid(old->leaf)) {
    ForgetDisplaced(table_, std::exchange(old, nullptr)->displaced.key());
  }
  if (old != nullptr && (leaf == nullptr || RelationGetRelid(leaf) != old->leaf)) {
    WriteIn(table_open(old->leaf, NoLock), old, nullptr);
    old = nullptr;
  }
  if (leaf != nullptr) {
    WriteIn(leaf, old, value);
  }
  PopActiveSnapshot();
}

void KeylessTable::Delete(const keyless::Row& row) {
  Write(&places_[row.place], nullptr);
}

void KeylessTable::Insert(const keyless::Digest& value) {
  Write(nullptr, &value);
}

// Deletes come first, so that no unique value is there twice in between.
void KeylessTable::WriteRows(const keyless::Repair& repair, bool as_update) {
  const std::size_t updates =
      as_update && !repair.deletes.empty() && !repair.inserts.empty() ? 1 : 0;
  for (std::size_t i = updates; i < repair.deletes.size(); ++i) {
    Delete(repair.deletes[i].row);
  }
  if (updates > 0) {
    Write(&places_[repair.deletes[0].row.place], &repair.inserts[0].value);
  }
  for (std::size_t i = updates; i < repair.inserts.size(); ++i) {
    Insert(repair.inserts[i].value);
  }
}

void KeylessTable::Put(const keyless::Entry& entry) const {
  const keyless::Change removal = entry.removal.value_or(keyless::Change());
  auto texts_of = [&](const std::optional<keyless::Digest>& value) {
    const auto image = value ? images_.find(*value) : images_.end();
    return image == images_.end() ? Datum{0} : image->second;
  };
  PutHistory(table_, {entry, texts_of(removal.before), texts_of(removal.after)});
}

void KeylessTable::WriteEntries(const keyless::Repair& repair) {
  for (const keyless::Entry& entry : repair.added) {
    InRowMemory([&] { Put(entry); });
  }
  for (const uint64_t place : repair.dropped) {
    DropHistory(place);
  }
  RaiseMark(table_, HistoryMark::kReplayed, repair.latest);
}

}  // namespace pgquorum::replication::server
