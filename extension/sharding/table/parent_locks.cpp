#include "extension/sharding/table/parent_locks.h"

#include "extension/sharding/table/row_locks.h"
#include "extension/sharding/table/row_versions.h"

extern "C" {
#include "catalog/pg_am.h"
#include "catalog/pg_constraint.h"
#include "executor/spi.h"
#include "utils/array.h"
#include "utils/syscache.h"
}

#include <algorithm>

namespace pgquorum::sharding {
namespace {

// Of the kept rows that one batch looks at.
constexpr int kChildRows = 8192;
constexpr int64 kChildBytes = int64{16} * kBatchBytes;

struct Child {
  int64 position;
  Datum* values;
  bool* nulls;
  int unchecked_keys;
};

// The latest batch of a table.
struct CheckedRows {
  Oid relation = InvalidOid;
  int trigger_depth = 0;  // so that a trigger's own inserts do not displace it
  SubTransactionId subtransaction = InvalidSubTransactionId;  // that has the locks
  int64 begin = 0;
  int64 end = 0;
  int64* passed = nullptr;  // positions, ascending
  int count = 0;
};

List* g_checked_rows = NIL;

// One foreign key. Its query takes an array for each column, and returns the subscripts of the keys
// that it has locked.
class ParentLookup {
 public:
  ParentLookup(Relation child, const ForeignKeyCacheInfo& key)
      : child_(child), key_(key), parent_(table_open(key.confrelid, RowShareLock)) {}

  void Run(const List* rows) {
    List* asking = NIL;
    for (Child* row : Each<Child>(rows)) {
      const auto nulls = std::count_if(key_.conkey, key_.conkey + key_.nkeys,
                                       [row](int column) { return row->nulls[column - 1]; });
      if (nulls == 0) {
        asking = lappend(asking, row);
      } else if (nulls == key_.nkeys || AllowsSomeNulls()) {
        --row->unchecked_keys;
      }
    }
    if (asking != NIL && HasPlainEquality()) {
      if (const std::optional<Table> table = FindTable(key_.confrelid)) {
        LockAtGroups(*table, asking);
      } else if (parent_->rd_rel->relkind == RELKIND_RELATION &&
                 parent_->rd_rel->relam == HEAP_TABLE_AM_OID) {
        LockHere(asking);
      }
    }
    table_close(parent_, NoLock);
  }

 private:
  Oid TypeOf(int i) const {
    return getBaseType(TupleDescAttr(child_->rd_att, key_.conkey[i] - 1)->atttypid);
  }
  const FormData_pg_attribute& ParentColumn(int i) const {
    return *TupleDescAttr(parent_->rd_att, key_.confkey[i] - 1);
  }

  bool AllowsSomeNulls() const {
    HeapTuple row = SearchSysCache1(CONSTROID, ObjectIdGetDatum(key_.conoid));
    const char match = reinterpret_cast<Form_pg_constraint>(GETSTRUCT(row))->confmatchtype;
    ReleaseSysCache(row);
    return match == FKCONSTR_MATCH_SIMPLE;
  }

  // Whether "=" means the key's own operators, here and at a group.
  bool HasPlainEquality() const {
    for (int i = 0; i < key_.nkeys; ++i) {
      const Oid family = HashFamily(TypeOf(i));
      if (!OidIsValid(family) || family != HashFamily(ParentColumn(i).atttypid) ||
          !op_in_opfamily(key_.conpfeqop[i], family) || !OidIsValid(get_array_type(TypeOf(i)))) {
        return false;
      }
    }
    return true;
  }

  const char* QueryOn(const char* table) const {
    StringInfo arrays = makeStringInfo();
    StringInfo names = makeStringInfo();
    StringInfo condition = makeStringInfo();
    for (int i = 0; i < key_.nkeys; ++i) {
      appendStringInfo(arrays, "%spg_catalog.unnest($%d)", i == 0 ? "" : ", ", i + 1);
      appendStringInfo(names, "k%d, ", i);
      appendStringInfo(condition, "%sp.%s OPERATOR(pg_catalog.=) k.k%d", i == 0 ? "" : " AND ",
                       quote_identifier(NameStr(ParentColumn(i).attname)), i);
    }
    return psprintf(
        "SELECT k.n FROM ROWS FROM (%s) WITH ORDINALITY k (%sn), "
        "LATERAL (SELECT FROM ONLY %s p WHERE %s %s) locked",
        arrays->data, names->data, table, condition->data,
        LockingClause(LockTupleKeyShare, LockWaitSkip));
  }

  ParamListInfo KeysOf(const List* rows) const {
    ParamListInfo arrays = makeParamList(key_.nkeys);
    for (int i = 0; i < key_.nkeys; ++i) {
      const Oid type = TypeOf(i);
      ArrayBuildState* array = initArrayResult(type, CurrentMemoryContext, false);
      for (const Child* row : Each<Child>(rows)) {
        accumArrayResult(array, row->values[key_.conkey[i] - 1], false, type, CurrentMemoryContext);
      }
      arrays->params[i] = {makeArrayResult(array, CurrentMemoryContext), false, PARAM_FLAG_CONST,
                           get_array_type(type)};
    }
    return arrays;
  }

  // An old snapshot can show two parents with one key, which must not count twice.
  static void MarkFound(List* rows, Datum subscript) {
    const int64 index = DatumGetInt64(subscript) - 1;
    if (index < 0 || index >= list_length(rows)) {
      elog(ERROR, "the check of a foreign key has found a key that it did not look for");
    }
    if (void* row = std::exchange(lfirst(list_nth_cell(rows, static_cast<int>(index))), nullptr)) {
      --static_cast<Child*>(row)->unchecked_keys;
    }
  }

  void LockAtGroups(const Table& table, List* rows) const {
    GroupSnapshot* snapshot = GroupSnapshot::Make(false);
    if (table.is_reference()) {
      const Placement copy = Placement::OfReference(
          SharesKeysAtAnyCopy(parent_) ? snapshot->AnyGroup() : ActiveGroups().front());
      snapshot->Need(copy.groups);
      snapshot->Take(false);
      return LockInChunk(table, copy, *snapshot, rows);
    }
    // Every unique index has the distribution key.
    const auto place = static_cast<int>(
        std::find(key_.confkey, key_.confkey + key_.nkeys, table.key) - key_.confkey);
    const KeyHash hash(TypeOf(place), table.chunks);
    std::array<List*, kMaxChunks> by_chunk = {};
    ChunkSet chunks;
    for (Child* row : Each<Child>(rows)) {
      const auto chunk =
          static_cast<Size>(hash.ChunkOf(row->values[key_.conkey[place] - 1], false));
      by_chunk[chunk] = lappend(by_chunk[chunk], row);
      chunks.set(chunk);
    }
    snapshot->Need(Placement::OfChunks(chunks).groups);
    snapshot->Take(false);
    for (Size chunk = 0; chunk < by_chunk.size(); ++chunk) {
      if (chunks[chunk]) {
        LockInChunk(table, Placement::OfChunks(ChunkSet().set(chunk)), *snapshot, by_chunk[chunk]);
      }
    }
  }

  void LockInChunk(const Table& table, const Placement& placement, GroupSnapshot& snapshot,
                   List* rows) const {
    FragmentCursor cursor;
    cursor.Begin(placement);
    cursor.Open({.sql = QueryOn(table.ChunkName()),
                 .parameters = KeysOf(rows),
                 .column_types = list_make1_oid(INT8OID),
                 .command = GetCurrentCommandId(false),
                 .writes = true},
                snapshot);
    ValueCodec subscript(INT8OID);
    for (std::string_view row; cursor.Next(row);) {
      StringInfoData in = Reader(row);
      bool is_null = false;
      MarkFound(rows, subscript.Read(&in, &is_null));
    }
  }

  // With the rights of PostgreSQL's check. An abort restores the user.
  void LockHere(List* rows) const {
    Oid user = InvalidOid;
    int security = 0;
    GetUserIdAndSecContext(&user, &security);
    SetUserIdAndSecContext(parent_->rd_rel->relowner,
                           security | SECURITY_LOCAL_USERID_CHANGE | SECURITY_NOFORCE_RLS);
    SPI_connect();
    SPIExecuteOptions options = {};
    options.params = KeysOf(rows);
    const char* name = quote_qualified_identifier(get_namespace_name(RelationGetNamespace(parent_)),
                                                  RelationGetRelationName(parent_));
    const bool ran = SPI_execute_extended(QueryOn(name), &options) == SPI_OK_SELECT;
    for (uint64 i = 0; ran && i < SPI_processed; ++i) {
      bool is_null = false;
      MarkFound(rows, SPI_getbinval(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 1, &is_null));
    }
    SPI_finish();
    SetUserIdAndSecContext(user, security);
  }

  Relation child_;
  const ForeignKeyCacheInfo& key_;
  Relation parent_;
};

// From `position` on, which it advances. Another subtransaction's rows may have other columns.
List* ReadChildren(Relation relation, int keys, int64& position) {
  const int64 end = Min(EndOfKeptRows(), position + kChildBytes);
  const int columns = relation->rd_att->natts;
  TupleTableSlot* slot = MakeSingleTupleTableSlot(relation->rd_att, &TTSOpsVirtual);
  RowCodec codec(relation->rd_att);
  StringInfo buffer = makeStringInfo();
  SubTransactionId subtransaction = InvalidSubTransactionId;
  List* rows = NIL;
  for (int seen = 0; seen < kChildRows && position < end; ++seen) {
    const int64 own = position;
    const RowVersion version = ReadKeptRow(position, buffer);
    const bool inserted = version.inserted_into == relation->rd_id;
    if (seen == 0 && !inserted) {
      break;
    }
    subtransaction = seen == 0 ? version.subtransaction : subtransaction;
    if (inserted && version.subtransaction != subtransaction) {
      position = own;
      break;
    }
    if (inserted) {
      codec.Read(version.row, slot);
      auto* row = New<Child>();
      *row = {own, NewArray<Datum>(columns), NewArray<bool>(columns), keys};
      std::copy_n(slot->tts_values, columns, row->values);
      std::copy_n(slot->tts_isnull, columns, row->nulls);
      rows = lappend(rows, row);
    }
  }
  ExecDropSingleTupleTableSlot(slot);
  return rows;
}

void CheckBatch(CheckedRows& batch, int64 position) {
  Relation relation = table_open(batch.relation, NoLock);
  const List* keys = Copy(RelationGetFKeyList(relation));
  bool remote = false;
  bool partitioned = false;
  for (const ForeignKeyCacheInfo* key : Each<ForeignKeyCacheInfo>(keys)) {
    remote = remote || FindTable(key->confrelid);
    partitioned = partitioned || get_rel_relkind(key->confrelid) == RELKIND_PARTITIONED_TABLE;
  }
  int64 end = position;
  const List* rows = remote && !partitioned ? ReadChildren(relation, list_length(keys), end) : NIL;
  if (list_length(rows) > 1) {
    CommandCounterIncrement();  // the statement may have inserted the parents too
    for (const ForeignKeyCacheInfo* key : Each<ForeignKeyCacheInfo>(keys)) {
      ParentLookup(relation, *key).Run(rows);
    }
    const Size bytes = sizeof(int64) * static_cast<Size>(list_length(rows));
    void* passed = batch.passed == nullptr ? MemoryContextAlloc(TopTransactionContext, bytes)
                                           : repalloc(batch.passed, bytes);
    batch = {batch.relation,
             batch.trigger_depth,
             GetCurrentSubTransactionId(),
             position,
             end,
             static_cast<int64*>(passed)};
    for (const Child* row : Each<Child>(rows)) {
      if (row->unchecked_keys == 0) {
        batch.passed[batch.count++] = row->position;
      }
    }
  }
  table_close(relation, NoLock);
}

CheckedRows& CheckedRowsOf(Oid relation) {
  const int depth = DatumGetInt32(DirectFunctionCall1(pg_trigger_depth, 0));
  for (CheckedRows* batch : Each<CheckedRows>(g_checked_rows)) {
    if (batch->relation == relation && batch->trigger_depth == depth) {
      return *batch;
    }
  }
  InContext(TopTransactionContext, [&] {
    g_checked_rows = lcons(&(*New<CheckedRows>() = {relation, depth}), g_checked_rows);
  });
  return *static_cast<CheckedRows*>(linitial(g_checked_rows));
}

}  // namespace

bool HasLockedParents(Oid relation, const ItemPointerData& row) {
  CheckedRows& batch = CheckedRowsOf(relation);
  if (!SubTransactionIsActive(batch.subtransaction)) {
    batch.end = batch.count = 0;
  }
  const int64 position = PositionOf(row);
  if (position < batch.begin || position >= batch.end) {
    MemoryContext scratch = NewContext(CurrentMemoryContext);
    InContext(scratch, [&] { CheckBatch(batch, position); });
    MemoryContextDelete(scratch);
  }
  return std::binary_search(batch.passed, batch.passed + batch.count, position);
}

void ForgetLockedParents() {
  g_checked_rows = NIL;
}

}  // namespace pgquorum::sharding
