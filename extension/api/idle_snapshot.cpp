#include "extension/api/idle_snapshot.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/namespace.h"
#include "storage/lock.h"
#include "storage/proc.h"
#include "tcop/pquery.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
}

namespace pgquorum::api {
namespace {

bool IsOneSystemCall(const PlannedStmt* statement) {
  const Plan* plan = statement->planTree;
  // invalItems has an entry for each call of a function that is not built in.
  if (statement->commandType != CMD_SELECT || statement->relationOids != NIL ||
      list_length(statement->invalItems) != 1 || nodeTag(plan) != T_Result ||
      plan->lefttree != nullptr || list_length(plan->targetlist) != 1) {
    return false;
  }
  const Expr* target = static_cast<const TargetEntry*>(list_nth(plan->targetlist, 0))->expr;
  return nodeTag(target) == T_FuncExpr &&
         get_func_namespace(reinterpret_cast<const FuncExpr*>(target)->funcid) ==
             get_namespace_oid("system", true);
}

// Each time that PostgreSQL finds one, it leaks a scan of a hash table until the transaction ends,
// and the hundredth ends the server. So it is not asked again in that transaction.
bool MayHaveReadyPortal() {
  static TimestampTz found_in = 0;
  const TimestampTz transaction = GetCurrentTransactionStartTimestamp();
  if (found_in != transaction && !ThereAreNoReadyPortals()) {
    found_in = transaction;
  }
  return found_in == transaction;
}

}  // namespace

void ReleaseIdleSnapshots() {
  // Only a client's own statement runs in a portal without a name. A pipeline may have others open.
  const bool alone = ActivePortal != nullptr && ActivePortal->name[0] == '\0' &&
                     list_length(ActivePortal->stmts) == 1;
  if (RecoveryInProgress() && !IsTransactionBlock() && !IsolationUsesXactSnapshot() && alone &&
      IsOneSystemCall(static_cast<const PlannedStmt*>(list_nth(ActivePortal->stmts, 0))) &&
      !MayHaveReadyPortal()) {
    InvalidateCatalogSnapshot();
    MyProc->xmin = InvalidTransactionId;  // the next snapshot sets it again
    // Replay may have seen the snapshot already, and then waits for this lock.
    VirtualXactLockTableCleanup();
  }
}

}  // namespace pgquorum::api
