#include "extension/fusion/instance/member.h"

#include "extension/fusion/standby/upserts.h"

extern "C" {
#include "access/tableam.h"
#include "access/xact.h"
#include "executor/executor.h"
#include "miscadmin.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::fusion::server {
namespace {

// In the memory of its statement.
struct RunningStatement {
  EState* state;
  bool merges;
  RunningStatement* next;
  MemoryContextCallback at_end;
};
RunningStatement* g_running = nullptr;

// From the check of one row to the executor's next call.
struct Arbitration {
  Relation table = nullptr;
  ResultRelInfo* stored_in = nullptr;  // null: there is a conflict
  int indexes = 0;
  ItemPointerData conflict = {};
};
Arbitration g_arbitration;

void EndStatement(void* ended) {
  RunningStatement** link = &g_running;
  while (*link != ended) {
    link = &(*link)->next;
  }
  *link = (*link)->next;
}

EState* StateOf(MemoryContext memory) {
  for (const RunningStatement* statement = g_running; statement != nullptr;
       statement = statement->next) {
    if (statement->state->es_query_cxt == memory) {
      return statement->state;
    }
  }
  return nullptr;
}

ResultRelInfo* FindTarget(EState* state, Oid table, uint32_t tag) {
  for (List* targets :
       {state->es_opened_result_relations, state->es_tuple_routing_result_relations}) {
    ListCell* cell = nullptr;
    foreach (cell, targets) {
      auto* target = lfirst_node(ResultRelInfo, cell);
      if (RelationGetRelid(target->ri_RelationDesc) == table &&
          target->ri_WithCheckOptions != NIL &&
          strtoul(llast_node(WithCheckOption, target->ri_WithCheckOptions)->relname, nullptr, 10) ==
              tag) {
        return target;
      }
    }
  }
  elog(ERROR, "the target of ON CONFLICT is not open");
  pg_unreachable();
}

// Chooses the indexes that ExecInsertIndexTuples() fills.
void ChooseIndexes(ResultRelInfo* target, bool arbiters, bool others) {
  const List* named = target->ri_onConflictArbiterIndexes;
  for (int i = 0; i < target->ri_NumIndices; ++i) {
    Relation index = target->ri_IndexRelationDescs[i];
    IndexInfo* info = target->ri_IndexRelationInfo[i];
    const bool arbiter = named == NIL ? info->ii_Unique || info->ii_ExclusionOps != nullptr
                                      : list_member_oid(named, RelationGetRelid(index));
    info->ii_ReadyForInserts = index->rd_index->indisready && (arbiter ? arbiters : others);
  }
}

// False: the row has changed meanwhile.
bool LockConflict(ResultRelInfo* target, EState* state, ItemPointer row) {
  TM_FailureData failure;
  const TM_Result result = table_tuple_lock(
      target->ri_RelationDesc, row, state->es_snapshot, ExecGetTriggerOldSlot(state, target),
      state->es_output_cid, ExecUpdateLockMode(state, target), LockWaitBlock, 0, &failure);
  if (result == TM_Invisible || result == TM_SelfModified) {
    ereport(ERROR, (errcode(ERRCODE_CARDINALITY_VIOLATION),
                    errmsg("ON CONFLICT DO UPDATE command cannot affect row a second time"),
                    errhint("Give each key at most once in one statement.")));
  }
  if (result != TM_Ok && IsolationUsesXactSnapshot()) {
    ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                    errmsg("could not serialize access due to concurrent update")));
  }
  return result == TM_Ok;
}

// False: another transaction was faster.
bool TryToArbitrate(ResultRelInfo* target, EState* state, TupleTableSlot* slot, bool updates) {
  Relation table = target->ri_RelationDesc;
  ChooseIndexes(target, true, true);
  ItemPointerData conflict;
  if (!compat::HasNoConflict(target, slot, state, &conflict, target->ri_onConflictArbiterIndexes)) {
    if (updates && !LockConflict(target, state, &conflict)) {
      return false;
    }
    g_arbitration = {table, nullptr, 0, conflict};
    return true;
  }
  ChooseIndexes(target, true, false);
  table_tuple_insert_speculative(table, slot, state->es_output_cid, 0, nullptr, 0);
  const bool inserted = compat::InsertArbiterEntries(target, slot, state);
  table_tuple_complete_speculative(table, slot, 0, inserted);
  if (inserted) {
    ChooseIndexes(target, false, true);
    g_arbitration = {table, target, target->ri_NumIndices, {}};
    target->ri_NumIndices = 0;
  }
  return inserted;
}

void Arbitrate(EState* state, uint32_t tag) {
  TupleTableSlot* slot = GetPerTupleExprContext(state)->ecxt_scantuple;
  ResultRelInfo* target = FindTarget(state, slot->tts_tableOid, tag);
  if (target->ri_NumIndices == 0) {
    return;
  }
  // The executor checks these next, but the row must not be stored before.
  MemoryContext before = MemoryContextSwitchTo(state->es_query_cxt);
  if (RelationGetDescr(target->ri_RelationDesc)->constr != nullptr) {
    ExecConstraints(target, slot, state);
  }
  if (target->ri_RelationDesc->rd_rel->relispartition) {
    ExecPartitionCheck(target, slot, state, true);
  }
  while (!TryToArbitrate(target, state, slot, tag % 2 == 1)) {
    CHECK_FOR_INTERRUPTS();
  }
  MemoryContextSwitchTo(before);
}

}  // namespace

void NoteStandbyStatement(QueryDesc* query) {
  MemoryContext memory = query->estate->es_query_cxt;
  auto* statement =
      static_cast<RunningStatement*>(MemoryContextAlloc(memory, sizeof(RunningStatement)));
  *statement = {
      query->estate, query->operation == CMD_MERGE, g_running, {EndStatement, statement, nullptr}};
  g_running = statement;
  MemoryContextRegisterResetCallback(memory, &statement->at_end);
}

bool TakeStoredRow(Relation table) {
  if (g_arbitration.table != table || g_arbitration.stored_in == nullptr) {
    return false;
  }
  g_arbitration.stored_in->ri_NumIndices = g_arbitration.indexes;
  ForgetArbitration();
  return true;
}

const ItemPointerData* KnownConflict(Relation table) {
  return table != nullptr && g_arbitration.table == table && g_arbitration.stored_in == nullptr
             ? &g_arbitration.conflict
             : nullptr;
}

void ForgetArbitration() {
  g_arbitration = {};
}

void RefuseSecondMerge(CommandId command) {
  if (g_running != nullptr && g_running->merges && g_running->state->es_output_cid == command) {
    ereport(ERROR, (errcode(ERRCODE_CARDINALITY_VIOLATION),
                    errmsg("MERGE command cannot affect row a second time"),
                    errhint("Let at most one source row match each target row.")));
  }
}

}  // namespace pgquorum::fusion::server

// A plan that has outlived a promotion leaves the work to the executor.
PGQUORUM_FUNCTION(pgquorum_fusion_arbitrate) {
  if (EState* state = pgquorum::fusion::server::StateOf(fcinfo->flinfo->fn_mcxt)) {
    pgquorum::fusion::server::Arbitrate(state, PG_GETARG_UINT32(0));
  }
  PG_RETURN_BOOL(true);
}
