#include "extension/sharding/table/parent_locks.h"

#include "extension/sharding/session/lookups.h"
#include "extension/sharding/table/heap_writes.h"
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
}

#include <algorithm>
#include <span>

namespace pgquorum::sharding {
namespace {

// Of the kept rows that one batch looks at.
constexpr int kChildRows = 8192;
constexpr int64 kChildBytes = int64{16} * kBatchBytes;
constexpr int kLookupsAtOnce = 1024;

struct Child {
  int64 position;
  TupleTableSlot* row;
  TupleTableSlot* checked;  // the version before it, if its keys need no new check
  int unchecked_keys;
};

// The latest batch of a table.
struct CheckedRows {
  Oid owner = InvalidOid;
  int trigger_depth = 0;
  SubTransactionId subtransaction = InvalidSubTransactionId;  // that has the locks
  int64 begin = 0;
  int64 end = 0;
  int64* passed = nullptr;  // positions, ascending
  int count = 0;
};

List* g_checked_rows = NIL;

// One foreign key. Its query takes an array for each column, and returns the subscripts of the keys
// that it has locked. If unnest() cannot deliver the values, it takes one key, and a request has
// many runs.
class ParentLookup {
 public:
  ParentLookup(Relation child, const ForeignKeyCacheInfo& key) : child_(child), key_(key) {
    for (int i = 0; i < key_.nkeys; ++i) {
      takes_one_key_ =
          takes_one_key_ || !OidIsValid(get_array_type(TypeOf(i))) || type_is_rowtype(TypeOf(i));
    }
  }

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
    if (HasKnownEquality(child_, parent_, key_)) {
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

  // A list of rows for each run of the query.
  List* RunsOf(List* rows) const {
    if (!takes_one_key_) {
      return list_make1(rows);
    }
    List* runs = NIL;
    for (Child* child : Each<Child>(rows)) {
      runs = lappend(runs, list_make1(child));
    }
    return runs;
  }

  void AppendEquality(StringInfo text, int i, bool at_group) const {
    const char* column = psprintf("p.%s", quote_identifier(NameStr(ParentColumn(i).attname)));
    const char* value = takes_one_key_ ? psprintf("$%d", i + 1) : psprintf("k.k%d", i);
    const Oid type = TypeOf(i);
    const auto decoded = [type](const char* stored) {
      return psprintf("pgquorum_internal.stored_value(%s, NULL::%s)", stored,
                      format_type_be_qualified(type));
    };
    if (!at_group) {
      generate_operator_clause(text, column, ParentColumn(i).atttypid, key_.conpfeqop[i], value,
                               type);
    } else if (EqualityOf(child_, parent_, key_, i) == KeyEquality::kOwnOperator) {
      generate_operator_clause(text, decoded(column), type, key_.conpfeqop[i], decoded(value),
                               type);
    } else {
      appendStringInfo(text, "%s OPERATOR(pg_catalog.=) %s", column, value);
    }
  }

  const char* QueryOn(const char* table, bool at_group) const {
    StringInfo arrays = makeStringInfo();
    StringInfo names = makeStringInfo();
    StringInfo condition = makeStringInfo();
    for (int i = 0; i < key_.nkeys; ++i) {
      appendStringInfo(arrays, "%spg_catalog.unnest($%d)", i == 0 ? "" : ", ", i + 1);
      appendStringInfo(names, "k%d, ", i);
      appendStringInfoString(condition, i == 0 ? "" : " AND ");
      AppendEquality(condition, i, at_group);
    }
    const char* locking = psprintf("FROM ONLY %s p WHERE %s %s", table, condition->data,
                                   LockingClause(LockTupleKeyShare, LockWaitSkip));
    return takes_one_key_ ? psprintf("SELECT 1::bigint %s", locking)
                          : psprintf(
                                "SELECT k.n FROM ROWS FROM (%s) WITH ORDINALITY k (%sn), LATERAL "
                                "(SELECT %s) locked",
                                arrays->data, names->data, locking);
  }

  static Datum AsBytea(ValueCodec& codec, Datum value) {
    StringInfoData sized;
    initStringInfo(&sized);
    codec.Write(&sized, value, false);
    const std::string_view bytes = GetBytes(&sized);
    text* stored = cstring_to_text_with_len(bytes.data(), static_cast<int>(bytes.size()));
    pfree(sized.data);
    return PointerGetDatum(stored);
  }

  ParamListInfo KeysOf(const List* rows, bool at_group) const {
    ParamListInfo keys = makeParamList(key_.nkeys);
    for (int i = 0; i < key_.nkeys; ++i) {
      const Oid type = at_group ? StorageType(TypeOf(i)) : TypeOf(i);
      const bool encodes = type == BYTEAOID && type != TypeOf(i);
      ValueCodec codec(TypeOf(i));
      const auto value_of = [&](const Child* child) {
        const Datum value = child->row->tts_values[key_.conkey[i] - 1];
        return encodes ? AsBytea(codec, value) : value;
      };
      if (takes_one_key_) {
        keys->params[i] = {value_of(static_cast<Child*>(linitial(rows))), false, PARAM_FLAG_CONST,
                           type};
        continue;
      }
      ArrayBuildState* array = initArrayResult(type, CurrentMemoryContext, false);
      for (const Child* child : Each<Child>(rows)) {
        accumArrayResult(array, value_of(child), false, type, CurrentMemoryContext);
      }
      keys->params[i] = {makeArrayResult(array, CurrentMemoryContext), false, PARAM_FLAG_CONST,
                         get_array_type(type)};
    }
    return keys;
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

  const List* PartitionsFor(const List* run) const {
    const ParamListInfoData* keys = KeysOf(run, false);
    List* conditions = NIL;
    for (int i = 0; i < key_.nkeys; ++i) {
      const FormData_pg_attribute& column = ParentColumn(i);
      const Oid type = keys->params[i].ptype;
      Var* left =
          makeVar(1, column.attnum, column.atttypid, column.atttypmod, column.attcollation, 0);
      Const* right = makeConst(type, -1, column.attcollation, get_typlen(type),
                               keys->params[i].value, false, get_typbyval(type));
      if (takes_one_key_) {
        conditions =
            lappend(conditions, make_opclause(key_.conpfeqop[i], BOOLOID, false, &left->xpr,
                                              &right->xpr, InvalidOid, column.attcollation));
        continue;
      }
      ScalarArrayOpExpr* among = makeNode(ScalarArrayOpExpr);
      among->opno = key_.conpfeqop[i];
      among->useOr = true;
      among->inputcollid = column.attcollation;
      among->args = list_make2(left, right);
      conditions = lappend(conditions, among);
    }
    return PrunedPartitions(parent_, conditions, RowShareLock);
  }

  // A key includes the partition key, so only one partition can have it.
  void LockInPartitions(int distribution_key, List* rows) const {
    const List* runs = RunsOf(rows);
    auto* leaves_of = NewArray<const List*>(list_length(runs));
    List* leaves = NIL;
    PushActiveSnapshot(GetLatestSnapshot());  // leaves out a partition that is being detached
    for (int run = 0; run < list_length(runs); ++run) {
      leaves_of[run] = PartitionsFor(list_nth_node(List, runs, run));
      leaves = list_concat_unique_oid(leaves, leaves_of[run]);
    }
    PopActiveSnapshot();
    for (int i = 0; i < list_length(leaves); ++i) {
      if (std::optional<Table> table = FindTable(list_nth_oid(leaves, i))) {
        List* asking = NIL;
        for (int run = 0; run < list_length(runs); ++run) {
          if (list_member_oid(leaves_of[run], table->relation)) {
            asking = list_concat(asking, list_nth_node(List, runs, run));
          }
        }
        table->key = distribution_key;
        LockAtGroups(*table, asking);
      }
    }
  }

  void LockAtGroups(const Table& table, List* rows) const {
    if (!GroupsCanCompare(child_, parent_, key_)) {
      return;
    }
    // PostgreSQL's check reads a partitioned table with the latest snapshot at any isolation level.
    GroupSnapshot* snapshot =
        GroupSnapshot::Make(parent_->rd_rel->relkind == RELKIND_PARTITIONED_TABLE);
    const char* sql = QueryOn(table.ChunkName(), true);
    List* lookups = NIL;
    List* askers = NIL;
    const auto look_up = [&](const Placement& placement, List* placed) {
      for (List* run : Each<List>(RunsOf(placed))) {
        lookups = lappend(lookups, LookupOf(sql, placement, run));
        askers = lappend(askers, run);
      }
    };
    if (table.is_reference()) {
      const Placement copy = Placement::OfReference(
          SharesKeysAtAnyCopy(parent_) ? snapshot->AnyGroup() : ActiveGroups().front());
      snapshot->Need(copy.groups);
      look_up(copy, rows);
      return Ask(lookups, askers, *snapshot);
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
    for (Size chunk = 0; chunk < by_chunk.size(); ++chunk) {
      if (chunks[chunk]) {
        look_up(Placement::OfChunks(ChunkSet().set(chunk)), by_chunk[chunk]);
      }
    }
    Ask(lookups, askers, *snapshot);
  }

  Lookup* LookupOf(const char* sql, const Placement& placement, const List* rows) const {
    return &(*New<Lookup>() = {{.sql = sql,
                                .parameters = KeysOf(rows, true),
                                .column_types = list_make1_oid(INT8OID),
                                .command = GetCurrentCommandId(false),
                                .writes = true},
                               placement});
  }

  // `askers` has the rows of each lookup.
  static void Ask(const List* lookups, const List* askers, GroupSnapshot& snapshot) {
    snapshot.Take(false);
    FragmentCursor cursor;
    ValueCodec subscript(INT8OID);
    for (int i = 0; i < list_length(lookups); ++i) {
      if (i % kLookupsAtOnce == 0 && i + 1 < list_length(lookups)) {
        RunLookups(list_truncate(list_copy_tail(lookups, i), kLookupsAtOnce), snapshot,
                   cursor.counters());
      }
      if (const auto* lookup = static_cast<Lookup*>(list_nth(lookups, i));
          lookup->rows != nullptr) {
        cursor.OpenWith(lookup->placement, BytesOf(*lookup->rows));
      } else {
        cursor.Begin(lookup->placement);
        cursor.Open(lookup->fragment, snapshot);
      }
      for (std::string_view row; cursor.Next(row);) {
        StringInfoData in = Reader(row);
        bool is_null = false;
        MarkFound(static_cast<List*>(list_nth(askers, i)), subscript.Read(&in, &is_null));
      }
    }
  }

  void LockHere(List* rows) const {
    AsForeignKeyOf(parent_, [&] {
      const char* name = quote_qualified_identifier(
          get_namespace_name(RelationGetNamespace(parent_)), RelationGetRelationName(parent_));
      SPIPlanPtr plan = nullptr;
      for (List* run : Each<List>(RunsOf(rows))) {
        ParamListInfo keys = KeysOf(run, false);
        if (plan == nullptr) {
          plan =
              SPI_prepare_params(QueryOn(name, false), keys->parserSetup, keys->parserSetupArg, 0);
        }
        const bool ran = SPI_execute_plan_with_paramlist(plan, keys, false, 0) == SPI_OK_SELECT;
        for (uint64 i = 0; ran && i < SPI_processed; ++i) {
          bool is_null = false;
          MarkFound(run, SPI_getbinval(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 1, &is_null));
        }
        SPI_freetuptable(SPI_tuptable);
      }
    });
  }

  Relation child_;
  const ForeignKeyCacheInfo& key_;
  Relation parent_ = nullptr;
  bool takes_one_key_ = false;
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
  Relation relation = table_open(batch.owner, NoLock);
  List* keys = NIL;
  for (ForeignKeyCacheInfo* key : Each<ForeignKeyCacheInfo>(Copy(RelationGetFKeyList(relation)))) {
    remote = remote || FindTable(key->confrelid) ||
             list_member_oid(PartitionedRelations(), key->confrelid);
    // A key is listed again for each partition of its parent.
    if (ConstraintOf(ConstraintOf(key->conoid).conparentid).conrelid != batch.owner) {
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
    batch = {batch.owner, batch.trigger_depth,        GetCurrentSubTransactionId(), position,
             end,         static_cast<int64*>(passed)};
    for (const Child* row : Each<Child>(rows)) {
      if (row->unchecked_keys == 0) {
        batch.passed[batch.count++] = row->position;
      }
    }
  }
  table_close(relation, NoLock);
}

}  // namespace

bool HasLockedParents(Oid relation, const ItemPointerData& row) {
  CheckedRows& batch = LatestBatch<CheckedRows>(g_checked_rows, relation);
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

void LockParentsOfHeapRows(const TriggerData& call, const List* writes) {
  const ForeignKeyCacheInfo* key = FindForeignKey(call.tg_relation, *call.tg_trigger);
  if (key == nullptr || list_length(writes) < 2) {
    return;
  }
  List* rows = NIL;
  for (const HeapWrite* write : Each<HeapWrite>(writes)) {
    rows = lappend(rows, &(*New<Child>() = {kNoKeptRow, write->new_row,
                                            write->replaces_own ? nullptr : write->old_row, 1}));
  }
  ParentLookup(call.tg_relation, *key).Run(rows);
  for (int i = 0; i < list_length(rows); ++i) {
    static_cast<HeapWrite*>(list_nth(writes, i))->settled =
        static_cast<Child*>(list_nth(rows, i))->unchecked_keys == 0;
  }
}

void ForgetLockedParents() {
  g_checked_rows = NIL;
}

}  // namespace pgquorum::sharding
