#include "extension/sharding/table/parent_locks.h"

#include "extension/sharding/table/pruning.h"
#include "extension/sharding/table/row_locks.h"
#include "extension/sharding/table/row_versions.h"
#include "extension/sharding/table/table_requests.h"
#include "extension/sharding/table/write_history.h"

extern "C" {
#include "catalog/pg_am.h"
#include "catalog/pg_constraint.h"
#include "utils/array.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"
}

#include <algorithm>
#include <span>

namespace pgquorum::sharding {
namespace {

// Of the kept rows that one batch looks at.
constexpr int kChildRows = 8192;
constexpr int64 kChildBytes = int64{16} * kBatchBytes;

struct Child {
  int64 position;
  TupleTableSlot* row;
  TupleTableSlot* checked;  // the version before it, if its keys need no new check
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

FormData_pg_constraint ConstraintOf(Oid constraint) {
  HeapTuple row = SearchSysCache1(CONSTROID, ObjectIdGetDatum(constraint));
  if (row == nullptr) {
    return {};
  }
  const FormData_pg_constraint form = *reinterpret_cast<Form_pg_constraint>(GETSTRUCT(row));
  ReleaseSysCache(row);
  return form;
}

// One foreign key. Its query takes an array for each column, and returns the subscripts of the keys
// that it has locked.
class ParentLookup {
 public:
  ParentLookup(Relation child, const ForeignKeyCacheInfo& key) : child_(child), key_(key) {}

  void Run(const List* children) {
    List* asking = NIL;
    for (Child* child : Each<Child>(children)) {
      const std::span columns(key_.conkey, key_.conkey + key_.nkeys);
      const auto nulls = std::ranges::count_if(
          columns, [child](int column) { return child->row->tts_isnull[column - 1]; });
      const bool same =
          child->checked != nullptr && std::ranges::all_of(columns, [child](int column) {
            return HasSameValue(child->checked, child->row, column);
          });
      if (nulls == 0 && !same) {
        asking = lappend(asking, child);
      } else if (nulls == 0 || nulls == key_.nkeys ||
                 ConstraintOf(key_.conoid).confmatchtype == FKCONSTR_MATCH_SIMPLE) {
        --child->unchecked_keys;
      }
    }
    if (asking == NIL) {
      return;
    }
    parent_ = table_open(key_.confrelid, RowShareLock);
    if (HasPlainEquality(child_, parent_, key_)) {
      if (const std::optional<Table> table = FindTable(key_.confrelid)) {
        LockAtGroups(*table, asking);
      } else if (const std::optional<Table> leaf = DistributionOfParent(key_.confrelid)) {
        LockInPartitions(leaf->key, asking);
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
      for (const Child* child : Each<Child>(rows)) {
        accumArrayResult(array, child->row->tts_values[key_.conkey[i] - 1], false, type,
                         CurrentMemoryContext);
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

  // A key includes the partition key, so only one partition can have it.
  void LockInPartitions(int distribution_key, List* rows) const {
    // PostgreSQL's check then reads with another snapshot than the transaction's.
    if (IsolationUsesXactSnapshot()) {
      return;
    }
    const ParamListInfoData* arrays = KeysOf(rows);
    List* conditions = NIL;
    for (int i = 0; i < key_.nkeys; ++i) {
      const FormData_pg_attribute& column = ParentColumn(i);
      ScalarArrayOpExpr* among = makeNode(ScalarArrayOpExpr);
      among->opno = key_.conpfeqop[i];
      among->useOr = true;
      among->inputcollid = column.attcollation;
      among->args = list_make2(
          makeVar(1, column.attnum, column.atttypid, column.atttypmod, column.attcollation, 0),
          makeConst(arrays->params[i].ptype, -1, column.attcollation, -1, arrays->params[i].value,
                    false, false));
      conditions = lappend(conditions, among);
    }
    PushActiveSnapshot(GetLatestSnapshot());  // leaves out a partition that is being detached
    const List* leaves = PrunedPartitions(parent_, conditions, RowShareLock);
    PopActiveSnapshot();
    for (int i = 0; i < list_length(leaves); ++i) {
      if (std::optional<Table> table = FindTable(list_nth_oid(leaves, i))) {
        table->key = distribution_key;
        LockAtGroups(*table, rows);
      }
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
    for (Child* child : Each<Child>(rows)) {
      const auto chunk =
          static_cast<Size>(hash.ChunkOf(child->row->tts_values[key_.conkey[place] - 1], false));
      by_chunk[chunk] = lappend(by_chunk[chunk], child);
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

  void LockHere(List* rows) const {
    AsForeignKeyOf(parent_, [&] {
      SPIExecuteOptions options = {};
      options.params = KeysOf(rows);
      const char* name = quote_qualified_identifier(
          get_namespace_name(RelationGetNamespace(parent_)), RelationGetRelationName(parent_));
      const bool ran = SPI_execute_extended(QueryOn(name), &options) == SPI_OK_SELECT;
      for (uint64 i = 0; ran && i < SPI_processed; ++i) {
        bool is_null = false;
        MarkFound(rows, SPI_getbinval(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 1, &is_null));
      }
    });
  }

  Relation child_;
  const ForeignKeyCacheInfo& key_;
  Relation parent_ = nullptr;
};

// From `position` on, which it advances. Another subtransaction's rows may have other columns.
List* ReadChildren(Relation relation, int keys, int64& position) {
  int64 end = position + kChildBytes;
  TupleDesc columns = CreateTupleDescCopy(relation->rd_att);
  RowCodec codec(columns);
  const auto decode = [&](std::string_view row) {
    TupleTableSlot* slot = MakeSingleTupleTableSlot(columns, &TTSOpsVirtual);
    codec.Read(row, slot);
    return slot;
  };
  StringInfo buffer = makeStringInfo();
  SubTransactionId subtransaction = InvalidSubTransactionId;
  List* rows = NIL;
  for (int seen = 0; seen < kChildRows && position < Min(end, EndOfKeptRows()); ++seen) {
    const int64 own = position;
    const RowVersion version = ReadKeptRow(position, buffer);
    const bool written = version.written_to == relation->rd_id && !version.is_deletion();
    if (seen == 0 && !written) {
      break;
    }
    subtransaction = seen == 0 ? version.subtransaction : subtransaction;
    if (written && version.subtransaction != subtransaction) {
      position = own;
      break;
    }
    if (written) {
      Child* child = &(*New<Child>() = {own, decode(version.row), nullptr, keys});
      if (int64 before = version.replaces; before != kNoKeptRow) {
        const RowVersion old = ReadKeptRow(before, buffer);
        child->checked = MayBeOwnVersion(relation->rd_id, old) ? nullptr : decode(old.row);
        end -= static_cast<int64>(old.row.size());
      }
      rows = lappend(rows, child);
    }
  }
  return rows;
}

// `remote`: PostgreSQL's check would ask a group even if all parents are ordinary tables.
void CheckBatch(CheckedRows& batch, int64 position, bool remote) {
  Relation relation = table_open(batch.relation, NoLock);
  List* keys = NIL;
  for (ForeignKeyCacheInfo* key : Each<ForeignKeyCacheInfo>(Copy(RelationGetFKeyList(relation)))) {
    remote = remote || FindTable(key->confrelid) ||
             list_member_oid(PartitionedRelations(), key->confrelid);
    // A key is listed again for each partition of its parent.
    if (ConstraintOf(ConstraintOf(key->conoid).conparentid).conrelid != batch.relation) {
      keys = lappend(keys, key);
    }
  }
  int64 end = position;
  const List* rows = remote ? ReadChildren(relation, list_length(keys), end) : NIL;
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
    InContext(scratch, [&] { CheckBatch(batch, position, MayBeReplaced(row)); });
    MemoryContextDelete(scratch);
  }
  return std::binary_search(batch.passed, batch.passed + batch.count, position);
}

bool HasPlainEquality(Relation child, Relation parent, const ForeignKeyCacheInfo& key) {
  for (int i = 0; i < key.nkeys; ++i) {
    const FormData_pg_attribute* own = TupleDescAttr(child->rd_att, key.conkey[i] - 1);
    const FormData_pg_attribute* other = TupleDescAttr(parent->rd_att, key.confkey[i] - 1);
    const Oid family = HashFamily(own->atttypid);
    if (!OidIsValid(family) || family != HashFamily(other->atttypid) ||
        !op_in_opfamily(key.conpfeqop[i], family) ||
        Max(own->attcollation, other->attcollation) >= FirstNormalObjectId ||
        !OidIsValid(get_array_type(getBaseType(own->atttypid)))) {
      return false;
    }
  }
  return true;
}

void ForgetLockedParents() {
  g_checked_rows = NIL;
}

}  // namespace pgquorum::sharding
