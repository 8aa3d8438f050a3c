#include "extension/fusion/engine/engine.h"
#include "extension/fusion/engine/snapshots.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/parallel.h"
#include "access/xact.h"
#include "executor/executor.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "storage/lmgr.h"
#include "utils/snapmgr.h"
}

#include "extension/fusion/parallel/share_request.h"
#include "pgcommon/compat.h"
#include "pgcommon/compat_snapshot.h"
#include "pgcommon/setting_transfer.h"

namespace pgquorum::fusion::server {
namespace {

void AppendText(StringInfo request, const char* text) {
  appendBinaryStringInfo(request, text, static_cast<int>(strlen(text) + 1));
}

// Subplans keep their numbers; the plan uses none that is left out.
PlannedStmt* StatementOf(Plan* plan, const PlannedStmt* whole) {
  PlannedStmt* statement = makeNode(PlannedStmt);
  *statement = *whole;
  statement->planTree = plan;
  statement->parallelModeNeeded = false;
  statement->rewindPlanIDs = nullptr;
  statement->subplans = NIL;
  ListCell* cell = nullptr;
  foreach (cell, whole->subplans) {
    auto* subplan = static_cast<Plan*>(lfirst(cell));
    statement->subplans = lappend(statement->subplans,
                                  subplan != nullptr && subplan->parallel_safe ? subplan : nullptr);
  }
  return statement;
}

void LockTables(const PlannedStmt* statement) {
  ListCell* cell = nullptr;
  foreach (cell, statement->rtable) {
    const auto* entry = lfirst_node(RangeTblEntry, cell);
    if (entry->rtekind == RTE_RELATION &&
        !ConditionalLockRelationOid(entry->relid, AccessShareLock)) {
      ereport(ERROR,
              (errcode(ERRCODE_LOCK_NOT_AVAILABLE), errmsg("a table of the query is locked")));
    }
  }
}

struct Shares {
  uint32_t count;
  uint32_t set;
};

bool Restrict(PlanState* plan, void* context) {
  if (plan->plan->parallel_aware) {
    const auto& shares = *static_cast<const Shares*>(context);
    ScanState& scan = castNode(SeqScanState, plan)->ss;
    if (scan.ss_currentScanDesc == nullptr) {
      scan.ss_currentScanDesc =
          table_beginscan(scan.ss_currentRelation, plan->state->es_snapshot, 0, nullptr);
    }
    SetScanShares(scan.ss_currentScanDesc, shares.count, shares.set);
  }
  return planstate_tree_walker(plan, compat::Walker(Restrict), context);
}

}  // namespace

StringInfo MakeShareRequest(Plan* plan, EState* state, uint32_t shares) {
  ShareHeader header = {};
  header.shares = shares;
  header.database = MyDatabaseId;
  header.session_user = GetSessionUserId();
  GetUserIdAndSecContext(&header.user, &header.security_context);
  header.scn = SeenBy(state->es_snapshot).scn.value();
  header.transaction_start = GetCurrentTransactionStartTimestamp();
  header.statement_start = GetCurrentStatementStartTimestamp();

  StringInfo request = makeStringInfo();
  appendBinaryStringInfo(request, reinterpret_cast<const char*>(&header), sizeof(header));
  pg::AppendSettings(request, [](const config_generic&) { return true; });
  AppendText(request, state->es_sourceText);
  AppendText(request, nodeToString(StatementOf(plan, state->es_plannedstmt)));
  enlargeStringInfo(request, static_cast<int>(EstimateParamListSpace(state->es_param_list_info)));
  char* end = request->data + request->len;
  SerializeParamList(state->es_param_list_info, &end);
  request->len = static_cast<int>(end - request->data);
  return request;
}

QueryDesc* StartShare(StringInfo request) {
  ShareHeader header = {};
  memcpy(&header, pq_getmsgbytes(request, sizeof(header)), sizeof(header));
  pg::ApplySettings(request, PGC_SUSET, GUC_ACTION_SET);
  SetSessionAuthorization(header.session_user, superuser_arg(header.session_user));
  SetUserIdAndSecContext(header.user, header.security_context);
  ParallelWorkerNumber = 0;  // only such a worker may be told the times
  SetParallelStartTimestamps(header.transaction_start, header.statement_start);
  ParallelWorkerNumber = -1;

  const char* text = pq_getmsgrawstring(request);
  auto* statement = castNode(PlannedStmt, stringToNode(pq_getmsgrawstring(request)));
  char* parameters = request->data + request->cursor;
  LockTables(statement);
  // The leader's transaction keeps the horizon behind its commit number.
  Announce(Use());
  PushCopiedSnapshot(GetTransactionSnapshot());
  compat::SetSnapshotNumber(GetActiveSnapshot(), header.scn);
  QueryDesc* query = CreateQueryDesc(statement, text, GetActiveSnapshot(), nullptr, None_Receiver,
                                     RestoreParamList(&parameters), nullptr, 0);
  ExecutorStart(query, 0);
  RestrictScans(query->planstate, header.shares, uint32_t{1} << header.share);
  return query;
}

void RestrictScans(PlanState* plan, uint32_t shares, uint32_t set) {
  Shares context = {shares, set};
  Restrict(plan, &context);
}

}  // namespace pgquorum::fusion::server
