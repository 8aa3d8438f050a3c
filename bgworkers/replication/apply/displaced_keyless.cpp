#include "bgworkers/replication/apply/displaced_keyless.h"

#include <algorithm>

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "common/pg_prng.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
}

#include "bgworkers/replication/apply/adjusted_rows.h"
#include "bgworkers/replication/apply/displaced_rows.h"
#include "bgworkers/replication/apply/referential_actions.h"
#include "bgworkers/replication/metadata/row_history.h"
#include "bgworkers/replication/metadata/table_rules.h"
#include "pgcommon/ask.h"

namespace pgquorum::replication::server {

namespace {

// Places in pgquorum_internal.displaced_row.
enum DisplacedField : uint8_t {
  kDisplacedTable,
  kDisplacedKey,
  kDisplacedSite,
  kDisplacedTime,
  kDisplacedNames = 7,
  kDisplacedTexts
};

struct KeylessEntry {
  Datum values[kDisplacedTexts + 1];
  bool nulls[kDisplacedTexts + 1];
};

// Calls `visit(entry)` for rows without a key: all, or those of a table from key `first` to `last`.
template <typename F>
void ForEachKeylessEntry(Oid table, const bytea* first, const bytea* last, F visit) {
  if (!CatalogMayHaveRows("displaced_row") || !CanAdjustRows()) {
    return;
  }
  ScanKeyData keys[3];
  ScanKeyInit(&keys[0], 1, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(table));
  ScanKeyInit(&keys[1], 2, BTGreaterEqualStrategyNumber, F_BYTEAGE, PointerGetDatum(first));
  ScanKeyInit(&keys[2], 2, BTLessEqualStrategyNumber, F_BYTEALE, PointerGetDatum(last));
  ForEachEntry("displaced_row", "displaced_row_pkey", OidIsValid(table) ? lengthof(keys) : 0, keys,
               [&](Relation entries, HeapTuple tuple) {
                 KeylessEntry entry;
                 heap_deform_tuple(tuple, RelationGetDescr(entries), entry.values, entry.nulls);
                 if (!entry.nulls[kDisplacedTexts]) {
                   visit(entry);
                 }
               });
}

Stamp StampOfEntry(const KeylessEntry& entry) {
  return StampFrom(DatumGetInt64(entry.values[kDisplacedTime]),
                   DatumGetInt32(entry.values[kDisplacedSite]));
}

List* ListKeyless(Oid table, const bytea* first, const bytea* last) {
  List* rows = NIL;
  ForEachKeylessEntry(table, first, last, [&](const KeylessEntry& entry) {
    auto* row = static_cast<DisplacedKeyless*>(palloc(sizeof(DisplacedKeyless)));
    *row = {DatumGetObjectId(entry.values[kDisplacedTable]), {}, StampOfEntry(entry)};
    memcpy(row->id.data(), VARDATA(DatumGetByteaP(entry.values[kDisplacedKey])), row->id.size());
    rows = lappend(rows, row);
  });
  return rows;
}

bytea* KeyOfValue(const keyless::Digest& value, uint64_t suffix) {
  DisplacedKeyless row = {};
  memcpy(std::ranges::copy(value, row.id.data()).out, &suffix, sizeof(suffix));
  return row.key();
}

bytea* NewKeyOf(const RowImage& image) {
  return KeyOfValue(image.digest, pg_prng_uint64(&pg_global_prng_state));
}

// Gives an entry the values of `image`, and the key that goes with them.
void StoreImage(Relation leaf, const bytea* key, const bytea* new_key, const RowImage& image) {
  List* columns = ImageColumns(leaf);
  const int count = list_length(columns);
  const RowTexts names = {count,
                          static_cast<char**>(palloc(sizeof(char*) * static_cast<Size>(count)))};
  for (int i = 0; i < count; ++i) {
    names.values[i] = NameStr(TupleDescAttr(leaf->rd_att, list_nth_int(columns, i) - 1)->attname);
  }
  Oid types[] = {OIDOID, BYTEAOID, BYTEAOID, TEXTARRAYOID, TEXTARRAYOID};
  Datum values[] = {ObjectIdGetDatum(RulesOf(leaf).root), PointerGetDatum(key),
                    PointerGetDatum(new_key), ArrayOf(names), image.texts};
  RunOnCatalog(
      "UPDATE pgquorum_internal.displaced_row SET key = $3, column_names = $4, texts = $5"
      " WHERE relation = $1 AND key = $2",
      lengthof(types), types, values);
}

// A column that is newer than the entry gets what the table's rows got.
Execution BeginWithValues(Relation relation, const RowTexts& names, const RowTexts& texts,
                          LOCKMODE lock) {
  Execution run =
      lock == AccessShareLock ? BeginExecutionWithoutTriggers(relation) : BeginExecution(relation);
  TupleTableSlot* slot = ExecClearTuple(run.remote);
  for (int i = 0; i < slot->tts_tupleDescriptor->natts; ++i) {
    slot->tts_values[i] = getmissingattr(slot->tts_tupleDescriptor, i + 1, &slot->tts_isnull[i]);
  }
  for (int i = 0; i < names.count; ++i) {
    if (const AttrNumber column = get_attnum(RelationGetRelid(relation), names.values[i]);
        column > 0) {
      const char* text = texts.values[i];
      slot->tts_isnull[column - 1] = text == nullptr;
      slot->tts_values[column - 1] = text == nullptr ? 0 : FromText(relation, column, text);
    }
  }
  ExecStoreVirtualTuple(slot);
  return run;
}

}  // namespace

bytea* DisplacedKeyless::key() const {
  return cstring_to_text_with_len(reinterpret_cast<const char*>(id.data()),
                                  static_cast<int>(id.size()));
}

bool CanDisplaceKeyless(Oid table) {
  return CanAdjustRows() &&
         pg::AskAsSuperuser(psprintf("SELECT 1 WHERE pgquorum_internal.can_displace_keyless(%u)",
                                     table)) != nullptr;
}

void DisplaceKeyless(const ApplyContext& context, Relation leaf, ItemPointer place,
                     const char* reason) {
  const Oid table = RulesOf(leaf).root;
  if (!CanDisplaceKeyless(table)) {
    ereport(ERROR,
            (errcode(ERRCODE_FOREIGN_KEY_VIOLATION),
             errmsg("rows of table \"%s\", which has no key, reference a row that would be removed",
                    RelationGetRelationName(leaf)),
             errdetail_internal("%s", reason)));
  }
  LockRelationOid(table, RowExclusiveLock);  // against a replay
  Execution run = BeginExecution(leaf);
  LockToDisplace(leaf, place, run.local);
  const Stamp written = StampHere(StampOf(WriterOf(run.local)), context.own_site, context.stamp);
  const RowImage image = ImageOf(leaf, run.local);
  bytea* key = NewKeyOf(image);
  NoteDisplaced(table, key, RankOf(written), reason, run.local);
  StoreImage(leaf, key, key, image);
  Execute(TableAction::kDelete, run);
  EndExecution(run);
  CommandCounterIncrement();
}

List* DisplacedWithValue(Oid table, const keyless::Digest& value) {
  return ListKeyless(table, KeyOfValue(value, 0), KeyOfValue(value, UINT64_MAX));
}

List* AllDisplacedKeyless() {
  return ListKeyless(InvalidOid, nullptr, nullptr);
}

void OpenKeyless::Close() {
  EndExecution(run);
  table_close(leaf, NoLock);
}

OpenKeyless OpenDisplacedKeyless(Oid table, const bytea* key, LOCKMODE lock) {
  OpenKeyless row = {table_open(table, lock), {}, {}};
  RowTexts names = {};
  RowTexts texts = {};
  ForEachKeylessEntry(table, key, key, [&](const KeylessEntry& entry) {
    names = TextsIn(entry.values[kDisplacedNames]);
    texts = TextsIn(entry.values[kDisplacedTexts]);
    row.written = StampOfEntry(entry);
  });
  if (names.values == nullptr) {
    RaiseChangedMeanwhile(table);
  }
  row.run = BeginWithValues(row.leaf, names, texts, lock);
  if (row.leaf->rd_rel->relkind == RELKIND_PARTITIONED_TABLE) {
    row.leaf = OpenPartition(row.leaf, row.run);
    row.run = BeginWithValues(row.leaf, names, texts, lock);
  }
  ComputeGenerated(row.run, row.run.remote);
  return row;
}

bool CanReturn(const DisplacedKeyless& row) {
  OpenKeyless open = OpenDisplacedKeyless(row.table, row.key(), AccessShareLock);
  bool can = true;
  ListCell* cell = nullptr;
  foreach (cell, ReferencesOf(open.run, open.run.remote)) {
    can = can && IsValueShown(*static_cast<RowReference*>(lfirst(cell))->value);
  }
  foreach (cell, can ? UniqueValuesOf(open.run, open.run.remote) : NIL) {
    can = can && !IsValueShown(*static_cast<IndexValue*>(lfirst(cell)));
  }
  open.Close();
  return can;
}

void ReturnKeyless(const DisplacedKeyless& row) {
  PushActiveSnapshot(GetTransactionSnapshot());
  OpenKeyless open = OpenDisplacedKeyless(row.table, row.key(), RowExclusiveLock);
  ForgetDisplaced(row.table, row.key());
  QueueReferences(ChecksOf(open.leaf, row.table, nullptr, open.run.remote));
  Execute(TableAction::kInsert, open.run);
  open.Close();
  PopActiveSnapshot();
  CheckReferencesNow();
}

}  // namespace pgquorum::replication::server

// pgquorum_internal.renew_displaced_image(relation oid, key bytea)
PGQUORUM_FUNCTION(pgquorum_renew_displaced_image) {
  using namespace pgquorum::replication::server;
  const bytea* key = PG_GETARG_BYTEA_P(1);
  const int level = pgquorum::pg::BeginPlainOutput();
  OpenKeyless open = OpenDisplacedKeyless(PG_GETARG_OID(0), key, AccessShareLock);
  const RowImage image = ImageOf(open.leaf, open.run.remote);
  StoreImage(open.leaf, key, NewKeyOf(image), image);
  open.Close();
  pgquorum::pg::EndPlainOutput(level);
  PG_RETURN_VOID();
}
