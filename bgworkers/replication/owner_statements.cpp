// The SQL functions of sql/replication/table_owner.sql. Each takes a table and the text before and
// after its name, and runs that statement as the table's owner.
#include "pgcommon/pg.h"

extern "C" {
#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_inherits.h"
#include "executor/executor.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "tcop/pquery.h"
#include "tcop/tcopprot.h"
#include "tcop/utility.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/portal.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/tuplestore.h"
}

#include "bgworkers/replication/table_owner.h"
#include "pgcommon/compat_executor.h"

namespace pgquorum::replication::server {

namespace {

// The table, or its leaf partitions if they have other owners. All are locked.
List* TargetsOf(Oid id) {
  Relation table = table_open(id, AccessShareLock);
  bool mixed = HasMixedOwners(table);
  table_close(table, NoLock);
  if (!mixed) {
    return list_make1_oid(id);
  }
  List* leaves = NIL;
  ListCell* cell = nullptr;
  foreach (cell, find_all_inheritors(id, AccessShareLock, nullptr)) {
    if (get_rel_relkind(lfirst_oid(cell)) != RELKIND_PARTITIONED_TABLE) {
      leaves = lappend_oid(leaves, lfirst_oid(cell));
    }
  }
  return leaves;
}

void CheckActsAsOwner(Relation target) {
  if (!has_privs_of_role(GetUserId(), target->rd_rel->relowner)) {
    const char* user = GetUserNameFromId(GetUserId(), false);
    ereport(ERROR,
            (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
             errmsg("role \"%s\" cannot act as the owner of table \"%s\"", user,
                    RelationGetRelationName(target)),
             errhint("At every site, run GRANT %s TO %s, or give the table to a role that it has.",
                     quote_identifier(GetUserNameFromId(target->rd_rel->relowner, false)),
                     quote_identifier(user))));
  }
}

// Calls `run(target, statement)` for each target of the function's first argument.
template <typename F>
void ForEachTarget(FunctionCallInfo fcinfo, F run) {
  const char* head = text_to_cstring(PG_GETARG_TEXT_PP(1));
  const char* tail = text_to_cstring(PG_GETARG_TEXT_PP(2));
  ListCell* cell = nullptr;
  foreach (cell, TargetsOf(PG_GETARG_OID(0))) {
    Relation target = table_open(lfirst_oid(cell), NoLock);
    CheckActsAsOwner(target);
    const char* only = target->rd_rel->relkind == RELKIND_PARTITIONED_TABLE ? "" : "ONLY ";
    const char* name = quote_qualified_identifier(get_namespace_name(RelationGetNamespace(target)),
                                                  RelationGetRelationName(target));
    run(target, psprintf("%s %s%s %s", head, only, name, tail));
    table_close(target, NoLock);
  }
}

void ReturnText(FunctionCallInfo fcinfo, const char* text) {
  auto* result = reinterpret_cast<ReturnSetInfo*>(fcinfo->resultinfo);
  bool is_null = text == nullptr;
  Datum value = is_null ? Datum{0} : CStringGetTextDatum(text);
  tuplestore_putvalues(result->setResult, result->setDesc, &value, &is_null);
}

// Makes the first column of a query the result of a function.
struct TextReceiver {
  DestReceiver base;
  FunctionCallInfo fcinfo;
};

bool ReceiveText(TupleTableSlot* row, DestReceiver* receiver) {
  const char* text = nullptr;
  if (row->tts_tupleDescriptor->natts > 0) {
    bool is_null = false;
    const Datum value = slot_getattr(row, 1, &is_null);
    Oid function = InvalidOid;
    bool is_varlena = false;
    getTypeOutputInfo(TupleDescAttr(row->tts_tupleDescriptor, 0)->atttypid, &function, &is_varlena);
    text = is_null ? nullptr : OidOutputFunctionCall(function, value);
  }
  ReturnText(reinterpret_cast<TextReceiver*>(receiver)->fcinfo, text);
  return true;
}

RawStmt* ParseOneStatement(const char* statement) {
  List* parsed = pg_parse_query(statement);
  Node* node = list_length(parsed) == 1 ? linitial_node(RawStmt, parsed)->stmt : nullptr;
  if (node == nullptr || !(IsA(node, UpdateStmt) || IsA(node, DeleteStmt) ||
                           (IsA(node, SelectStmt) && GetCommandLogLevel(node) == LOGSTMT_ALL))) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("only a single SELECT, UPDATE or DELETE can run as a table's owner")));
  }
  return linitial_node(RawStmt, parsed);
}

// Returns the number of rows.
uint64_t RunPlan(PlannedStmt* plan, const char* statement, DestReceiver* receiver) {
  uint64_t rows = 0;
  CommandCounterIncrement();
  PushActiveSnapshot(GetTransactionSnapshot());
  if (plan->commandType == CMD_UTILITY) {  // a rule's NOTIFY
    ProcessUtility(plan, statement, false, PROCESS_UTILITY_QUERY, nullptr, nullptr, receiver,
                   nullptr);
  } else {
    QueryDesc* query = CreateQueryDesc(plan, statement, GetActiveSnapshot(), InvalidSnapshot,
                                       receiver, nullptr, nullptr, 0);
    ExecutorStart(query, 0);
    compat::RunToEnd(query);
    rows = query->estate->es_processed;
    ExecutorFinish(query);
    ExecutorEnd(query);
    FreeQueryDesc(query);
  }
  PopActiveSnapshot();
  CommandCounterIncrement();
  return rows;
}

// The owner's search path is for the owner's code alone. The statement's own names are resolved
// before it is set, or a function or operator there that matches better would replace ours. SPI
// cannot keep the two apart. Returns the number of rows.
uint64_t ExecuteAsOwner(Relation target, const char* statement, DestReceiver* receiver) {
  RawStmt* parsed = ParseOneStatement(statement);
  SavedUser saved = SwitchToOwnerKeepingPath(target);
  List* queries = pg_analyze_and_rewrite_fixedparams(parsed, statement, nullptr, 0, nullptr);
  UseSearchPathOf(target);
  uint64_t rows = 0;
  ListCell* cell = nullptr;
  foreach (cell, pg_plan_queries(queries, statement, CURSOR_OPT_PARALLEL_OK, nullptr)) {
    auto* plan = lfirst_node(PlannedStmt, cell);
    const uint64_t count = RunPlan(plan, statement, plan->canSetTag ? receiver : None_Receiver);
    rows += plan->canSetTag ? count : 0;
  }
  RestoreUser(saved);
  return rows;
}

// Only the planner runs as the owner, so the query may call pgquorum's internal functions.
const char* OpenCursor(Relation target, const char* statement) {
  Portal portal = CreateNewPortal();
  MemoryContext caller = MemoryContextSwitchTo(portal->portalContext);
  const char* source = pstrdup(statement);
  RawStmt* parsed = ParseOneStatement(source);
  SavedUser saved = SwitchToOwnerKeepingPath(target);
  Oid owner = InvalidOid;
  int context = 0;
  GetUserIdAndSecContext(&owner, &context);
  SetUserIdAndSecContext(saved.user, context);  // still exempt from forced row-level security
  List* queries = pg_analyze_and_rewrite_fixedparams(parsed, source, nullptr, 0, nullptr);
  SetUserIdAndSecContext(owner, context);
  UseSearchPathOf(target);  // only now: the caller must not run the owner's operators
  List* plans = pg_plan_queries(queries, source, CURSOR_OPT_NO_SCROLL, nullptr);
  RestoreUser(saved);
  PortalDefineQuery(portal, nullptr, source, CMDTAG_SELECT, plans, nullptr);
  MemoryContextSwitchTo(caller);
  portal->cursorOptions = CURSOR_OPT_NO_SCROLL;
  PortalStart(portal, nullptr, 0, GetActiveSnapshot());
  return portal->name;
}

}  // namespace

}  // namespace pgquorum::replication::server

PGQUORUM_FUNCTION(pgquorum_query_as_owner) {
  using namespace pgquorum::replication::server;
  InitMaterializedSRF(fcinfo, MAT_SRF_USE_EXPECTED_DESC);
  TextReceiver receiver = {*None_Receiver, fcinfo};
  receiver.base.receiveSlot = ReceiveText;
  ForEachTarget(fcinfo, [&](Relation target, const char* statement) {
    ExecuteAsOwner(target, statement, &receiver.base);
  });
  return Datum{0};
}

PGQUORUM_FUNCTION(pgquorum_write_as_owner) {
  using namespace pgquorum::replication::server;
  uint64_t rows = 0;
  ForEachTarget(fcinfo, [&](Relation target, const char* statement) {
    StopDeferringTriggers(target);
    rows += ExecuteAsOwner(target, statement, None_Receiver);
  });
  PG_RETURN_INT64(static_cast<int64_t>(rows));
}

PGQUORUM_FUNCTION(pgquorum_plan_as_owner) {
  using namespace pgquorum::replication::server;
  InitMaterializedSRF(fcinfo, MAT_SRF_USE_EXPECTED_DESC);
  ForEachTarget(fcinfo, [&](Relation target, const char* statement) {
    ReturnText(fcinfo, OpenCursor(target, statement));
  });
  return Datum{0};
}
