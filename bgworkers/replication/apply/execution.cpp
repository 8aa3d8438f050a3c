#include "bgworkers/replication/apply/execution.h"

#include <utility>

extern "C" {
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/pg_inherits.h"
#include "commands/trigger.h"
#include "executor/execPartition.h"
#include "executor/nodeModifyTable.h"
#include "nodes/makefuncs.h"
#include "nodes/readfuncs.h"
#include "storage/proc.h"
#include "storage/sinval.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/apply/value_input.h"
#include "bgworkers/replication/metadata/former_columns.h"
#include "bgworkers/replication/owner_search_path.h"
#include "pgcommon/compat.h"
#include "pgcommon/compat_executor.h"

namespace pgquorum::replication::server {

namespace {

bool g_initial_copy = false;

// Every replicated table has triggers, the guard at least. The executor would lock and copy each
// row for them before it finds that they do not fire for what is applied.
bool NoneFires(const TriggerDesc* triggers) {
  bool none = SessionReplicationRole == SESSION_REPLICATION_ROLE_REPLICA;
  for (int i = 0; none && triggers != nullptr && i < triggers->numtriggers; ++i) {
    char enabled = triggers->triggers[i].tgenabled;
    none = enabled == TRIGGER_FIRES_ON_ORIGIN || enabled == TRIGGER_DISABLED;
  }
  return none || g_initial_copy;
}

struct TypeInput {
  Oid type;
  Oid parameter;
  FmgrInfo function;
};

// Of the server's own types, which never change. Null: another one.
TypeInput* RememberedInput(Oid type) {
  static TypeInput inputs[127];
  TypeInput& input = inputs[type % lengthof(inputs)];
  if (input.type == InvalidOid && type < FirstGenbkiObjectId) {
    Oid function = InvalidOid;
    getTypeInputInfo(type, &function, &input.parameter);
    fmgr_info_cxt(function, &input.function, TopMemoryContext);
    input.type = type;
  }
  return input.type == type ? &input : nullptr;
}

Execution MakeExecution(Relation relation, TupleDesc columns) {
  Execution run = {};
  run.state = CreateExecutorState();
  auto* entry = makeNode(RangeTblEntry);
  entry->rtekind = RTE_RELATION;
  entry->relid = RelationGetRelid(relation);
  entry->relkind = relation->rd_rel->relkind;
  entry->rellockmode = AccessShareLock;
  compat::InitRangeTable(run.state, entry);
  run.target = makeNode(ResultRelInfo);
  InitResultRelInfo(run.target, relation, 1, nullptr, 0);
  if (NoneFires(relation->trigdesc)) {
    run.target->ri_TrigDesc = nullptr;
  }
  // Where triggers look for it; else each opens the table once more, and nobody closes it.
  run.state->es_opened_result_relations =
      lappend(run.state->es_opened_result_relations, run.target);
  run.remote = ExecInitExtraTupleSlot(run.state, columns, &TTSOpsVirtual);
  run.local = ExecInitExtraTupleSlot(run.state, columns, table_slot_callbacks(relation));
  return run;
}

// Where no trigger fires, an execution holds nothing but memory between two rows, and serves the
// table's next one too, with its constraints and generated columns compiled.
struct Spare {
  Execution run;
  MemoryContext memory;
  Relation relation;       // null: `run` serves no more
  uint64_t invalidations;  // of the catalogue, when it was made
  int rows;
  LocalTransactionId taken_by;  // stays behind after an error
};
Spare g_spares[31];
// Expressions of indexes are compiled for each row, into its memory.
constexpr int kRowsOfASpare = 256;

void ForgetSpares(Datum, Oid) {
  for (Spare& spare : g_spares) {
    spare.relation = nullptr;
  }
}

Spare& SpareOf(Relation relation) {
  return g_spares[RelationGetRelid(relation) % lengthof(g_spares)];
}

void Renew(Spare& spare, Relation relation) {
  static bool listening = false;
  if (!std::exchange(listening, true)) {
    CacheRegisterRelcacheCallback(ForgetSpares, 0);
  }
  if (spare.memory == nullptr) {
    spare.memory = AllocSetContextCreate(TopMemoryContext, "pgquorum table", ALLOCSET_SMALL_SIZES);
  }
  spare = {
      {}, spare.memory, relation, SharedInvalidMessageCounter, 0, compat::MyLocalTransactionId()};
  MemoryContextReset(spare.memory);
  MemoryContext before = MemoryContextSwitchTo(spare.memory);
  // A copy: slots pin the table's own for the transaction only.
  spare.run = MakeExecution(relation, CreateTupleDescCopyConstr(RelationGetDescr(relation)));
  MemoryContextSwitchTo(before);
}

// ExecConstraints() compiles all of them unless this is done; a null expression holds.
void CompileValidChecks(const Execution& run) {
  const TupleConstr* constraints = RelationGetDescr(run.target->ri_RelationDesc)->constr;
  if (constraints == nullptr || compat::CompiledChecks(run.target) != nullptr) {
    return;
  }
  MemoryContext before = MemoryContextSwitchTo(run.state->es_query_cxt);
  auto** checks = static_cast<ExprState**>(palloc0(sizeof(void*) * constraints->num_check));
  for (int i = 0; i < constraints->num_check; ++i) {
    if (constraints->check[i].ccvalid) {
      Expr* expression =
          compat::CheckExpression(run.target->ri_RelationDesc, constraints->check[i]);
      checks[i] = ExecPrepareExpr(expression, run.state);
    }
  }
  compat::CompiledChecks(run.target) = checks;
  MemoryContextSwitchTo(before);
}

Execution Begin(Execution run) {
  if (run.fires_triggers()) {
    StopDeferringTriggers(run.target->ri_RelationDesc);
  }
  // Setting the path costs a fifth of applying a plain row.
  Relation table = run.target->ri_RelationDesc;
  run.caller = run.fires_triggers() || SearchPathOf(table).has_expressions
                   ? SwitchToOwner(table)
                   : SwitchToOwnerKeepingPath(table);
  if (g_initial_copy) {
    CompileValidChecks(run);
  }
  run.state->es_output_cid = GetCurrentCommandId(true);
  AfterTriggerBeginQuery();
  return run;
}

}  // namespace

void SetInitialCopy(bool on) {
  g_initial_copy = on;
  ForgetSpares(0, InvalidOid);
}

Execution BeginExecution(Relation relation) {
  Spare& spare = SpareOf(relation);
  if (spare.taken_by == compat::MyLocalTransactionId() || !NoneFires(relation->trigdesc) ||
      relation->rd_rel->relkind != RELKIND_RELATION) {
    return Begin(MakeExecution(relation, RelationGetDescr(relation)));
  }
  if (spare.relation != relation || spare.taken_by != InvalidLocalTransactionId ||
      spare.invalidations != SharedInvalidMessageCounter || ++spare.rows == kRowsOfASpare) {
    Renew(spare, relation);
  }
  spare.taken_by = compat::MyLocalTransactionId();
  return Begin(spare.run);
}

Execution BeginExecutionWithoutTriggers(Relation relation) {
  Execution run = MakeExecution(relation, RelationGetDescr(relation));
  run.target->ri_TrigDesc = nullptr;
  return Begin(run);
}

void EndExecution(Execution& run) {
  AfterTriggerEndQuery(run.state);
  RestoreUser(run.caller);
  Spare& spare = SpareOf(run.target->ri_RelationDesc);
  if (spare.run.state != run.state) {
    ExecResetTupleTable(run.state->es_tupleTable, false);
    FreeExecutorState(run.state);
    return;
  }
  ExecClearTuple(run.remote);
  ExecClearTuple(run.local);
  if (run.state->es_per_tuple_exprcontext != nullptr) {
    ReScanExprContext(run.state->es_per_tuple_exprcontext);
  }
  run.target->ri_NumIndices = 0;  // they were opened in the row's memory
  run.target->ri_IndexRelationDescs = nullptr;
  spare.taken_by = InvalidLocalTransactionId;
}

AttrNumber LocalColumn(const RelationRecord& remote, std::size_t i, Relation relation) {
  const char* name = remote.columns[i].name.c_str();
  TupleDesc columns = RelationGetDescr(relation);
  const int place = static_cast<int>(i);
  if (place < columns->natts && !TupleDescAttr(columns, place)->attisdropped &&
      strcmp(NameStr(TupleDescAttr(columns, place)->attname), name) == 0) {
    return static_cast<AttrNumber>(i + 1);  // at the same place, as almost always
  }
  AttrNumber number = get_attnum(RelationGetRelid(relation), name);
  if (number == InvalidAttrNumber && !FormerColumn(relation, name, &number)) {
    ereport(
        ERROR,
        (errcode(ERRCODE_UNDEFINED_COLUMN),
         errmsg("replicated table \"%s\" has no column \"%s\" at this site",
                RelationGetRelationName(relation), name),
         errhint("It was added elsewhere with pgquorum.replicate_ddl = off. Add it here too, and "
                 "retry the dead letters.")));
  }
  return number;
}

Datum FromText(Relation relation, AttrNumber number, const char* text) {
  Form_pg_attribute column = TupleDescAttr(RelationGetDescr(relation), number - 1);
  // A copy, in case an input function writes to its argument, unless that is too costly.
  char* argument = strnlen(text, kLargeBufferBytes) < kLargeBufferBytes ? pstrdup(text)
                                                                        : const_cast<char*>(text);
  if (TypeInput* known = RememberedInput(column->atttypid)) {
    return InputFunctionCall(&known->function, argument, known->parameter, column->atttypmod);
  }
  return InputOf(column->atttypid).Read(argument, column->atttypmod);
}

namespace {

void FillColumn(const RelationRecord& remote, const Image& image, std::size_t i, Relation relation,
                TupleTableSlot* slot) {
  AttrNumber number = LocalColumn(remote, i, relation);
  if (number == InvalidAttrNumber) {
    return;  // dropped since
  }
  const Value& value = image[i];
  slot->tts_isnull[number - 1] = value.kind != Value::Kind::kData;
  if (value.kind == Value::Kind::kUnchanged) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("the received row has no value for column \"%s\"",
                           remote.columns[i].name.c_str()),
                    errhint("REPLICA IDENTITY FULL must stay in force on replicated tables.")));
  }
  if (value.kind == Value::Kind::kData) {
    slot->tts_values[number - 1] = FromText(relation, number, value.data.c_str());
  }
}

}  // namespace

void FillSlot(const RelationRecord& remote, const Image& image, Relation relation,
              TupleTableSlot* slot) {
  if (image.size() != remote.columns.size()) {
    ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION),
                    errmsg("the number of values in a received row does not match table \"%s\"",
                           remote.name.c_str())));
  }
  ExecClearTuple(slot);
  // A column that is newer than the row has what the others' rows got when it was added.
  for (int i = 0; i < slot->tts_tupleDescriptor->natts; ++i) {
    slot->tts_values[i] = getmissingattr(slot->tts_tupleDescriptor, i + 1, &slot->tts_isnull[i]);
  }
  for (std::size_t i = 0; i < image.size(); ++i) {
    FillColumn(remote, image, i, relation, slot);
  }
  ExecStoreVirtualTuple(slot);
}

void FillKey(Relation relation, const Key& key, const bytea* bytes, TupleTableSlot* slot) {
  ExecClearTuple(slot);
  for (int i = 0; i < slot->tts_tupleDescriptor->natts; ++i) {
    slot->tts_isnull[i] = !key.Has(static_cast<AttrNumber>(i + 1));
  }
  KeyValues(relation, key, bytes, slot->tts_values);
  ExecStoreVirtualTuple(slot);
}

Relation OpenLeaf(Relation root, const bytea* key, LOCKMODE lock) {
  if (root->rd_rel->relkind != RELKIND_PARTITIONED_TABLE) {
    return root;
  }
  List* parts = find_all_inheritors(RelationGetRelid(root), lock, nullptr);
  table_close(root, NoLock);
  ListCell* cell = nullptr;
  foreach (cell, parts) {
    if (get_rel_relkind(lfirst_oid(cell)) == RELKIND_PARTITIONED_TABLE) {
      continue;
    }
    Relation leaf = table_open(lfirst_oid(cell), lock);
    Execution run = BeginExecution(leaf);
    FillKey(leaf, KeyOf(leaf), key, run.remote);
    bool fits = ExecPartitionCheck(run.target, run.remote, run.state, false);
    EndExecution(run);
    if (fits) {
      return leaf;
    }
    table_close(leaf, NoLock);
  }
  return nullptr;
}

namespace {

// Tuple routing opens the partition's indexes, which evaluates their expressions as the owner of
// the partitioned table. Trying each partition does not.
Relation SearchPartition(Relation root, Execution& run) {
  const char* name = pstrdup(RelationGetRelationName(root));
  bytea* key = KeyBytes(root, KeyOf(root), run.remote->tts_values);
  EndExecution(run);
  Relation leaf = OpenLeaf(root, key, RowExclusiveLock);
  if (leaf == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_CHECK_VIOLATION),
                    errmsg("no partition of table \"%s\" found for a row of another site", name),
                    errhint("Create the partition that the other sites have.")));
  }
  return leaf;
}

}  // namespace

Relation OpenPartition(Relation root, Execution& run) {
  if (HasMixedOwners(root)) {
    return SearchPartition(root, run);
  }
  auto* work = makeNode(ModifyTableState);
  work->ps.state = run.state;
  work->operation = CMD_INSERT;
  work->resultRelInfo = run.target;
  PartitionTupleRouting* routing = ExecSetupPartitionTupleRouting(run.state, root);
  ResultRelInfo* leaf = ExecFindPartition(work, run.target, routing, run.remote, run.state);
  Oid id = RelationGetRelid(leaf->ri_RelationDesc);
  ExecCleanupTupleRouting(work, routing);
  EndExecution(run);
  table_close(root, NoLock);
  return table_open(id, RowExclusiveLock);
}

void ComputeGenerated(Execution& run, TupleTableSlot* row) {
  const TupleConstr* constraints = RelationGetDescr(run.target->ri_RelationDesc)->constr;
  if (constraints != nullptr && constraints->has_generated_stored) {
    ExecComputeStoredGenerated(run.target, run.state, row, CMD_INSERT);
  }
}

bool SatisfiesChecks(Execution& run, TupleTableSlot* row) {
  Relation relation = run.target->ri_RelationDesc;
  const TupleConstr* constraints = RelationGetDescr(relation)->constr;
  ComputeGenerated(run, row);
  ExprContext* context = GetPerTupleExprContext(run.state);
  context->ecxt_scantuple = row;
  for (int i = 0; constraints != nullptr && i < constraints->num_check; ++i) {
    Expr* expression = compat::CheckExpression(run.target->ri_RelationDesc, constraints->check[i]);
    if (!ExecCheck(ExecPrepareExpr(expression, run.state), context)) {
      return false;
    }
  }
  return true;
}

void Execute(TableAction action, Execution& run) {
  if (action == TableAction::kNone ||
      (action == TableAction::kUpdate && !run.fires_triggers() && UpdateIfUnchanged(run))) {
    return;
  }
  EPQState check;
  compat::InitPlanlessRecheck(&check, run.state);
  ExecOpenIndices(run.target, false);
  switch (action) {
    case TableAction::kInsert:
      ExecSimpleRelationInsert(run.target, run.state, run.remote);
      break;
    case TableAction::kUpdate:
      ExecSimpleRelationUpdate(run.target, run.state, &check, run.local, run.remote);
      break;
    case TableAction::kDelete:
      ExecSimpleRelationDelete(run.target, run.state, &check, run.local);
      break;
    case TableAction::kNone:
      break;
  }
  ExecCloseIndices(run.target);
  EvalPlanQualEnd(&check);
}

// The steps of ExecSimpleRelationUpdate (execReplication.c), which cannot do without the lock.
bool UpdateIfUnchanged(Execution& run) {
  Relation relation = run.target->ri_RelationDesc;
  const TupleConstr* constraints = RelationGetDescr(relation)->constr;
  CheckCmdReplicaIdentity(relation, CMD_UPDATE);
  if (constraints != nullptr) {
    if (constraints->has_generated_stored) {
      ExecComputeStoredGenerated(run.target, run.state, run.remote, CMD_INSERT);  // all of them
    }
    ExecConstraints(run.target, run.remote, run.state);
  }
  TM_FailureData failure;
  LockTupleMode mode;
  compat::UpdatedIndexes needs_entries = {};
  if (table_tuple_update(relation, &run.local->tts_tid, run.remote, GetCurrentCommandId(true),
                         GetActiveSnapshot(), InvalidSnapshot, true, &failure, &mode,
                         &needs_entries) != TM_Ok) {
    return false;
  }
  if (needs_entries) {
    ExecOpenIndices(run.target, false);
    compat::InsertIndexEntries(run.target, run.remote, run.state, needs_entries, true);
    ExecCloseIndices(run.target);
  }
  return true;
}

}  // namespace pgquorum::replication::server
