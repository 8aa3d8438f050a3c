#include "extension/replication/trigger_writes.h"

extern "C" {
#include "commands/trigger.h"
#include "nodes/makefuncs.h"
#include "parser/parsetree.h"
#include "postmaster/bgworker.h"
#include "utils/fmgroids.h"
}

#include "extension/replication/replicated_ddl.h"

namespace pgquorum::replication::server::trigger_writes {

namespace {

// A plan that a worker caches stays right: it lets users' code write in triggers alone.
bool IsInTriggerOfAppliedRow() {
  return MyBgworkerEntry != nullptr && SessionReplicationRole == SESSION_REPLICATION_ROLE_REPLICA &&
         strcmp(MyBgworkerEntry->bgw_library_name, "pgquorum_replication") == 0 &&
         DatumGetInt32(OidFunctionCall0(F_PG_TRIGGER_DEPTH)) > 0;
}

void SkipReplicatedWrites(Query* query) {
  ListCell* cell = nullptr;
  foreach (cell, query->cteList) {
    SkipReplicatedWrites(castNode(Query, lfirst_node(CommonTableExpr, cell)->ctequery));
  }
  if (query->resultRelation == 0 ||
      !hooks::replicated_ddl::IsReplicated(rt_fetch(query->resultRelation, query->rtable)->relid)) {
    return;
  }
  if (query->returningList != NIL) {  // the trigger could put the missing values into the row
    ereport(ERROR,
            (errcode(ERRCODE_TRIGGERED_ACTION_EXCEPTION),
             errmsg("a trigger cannot write a replicated table with RETURNING for a row of "
                    "another site"),
             errhint("Use ENABLE TRIGGER, so that it fires only where the row is written.")));
  }
  Node* never = makeBoolConst(false, false);
  if (query->commandType != CMD_MERGE) {
    query->jointree->quals = make_and_qual(query->jointree->quals, never);
  }
  foreach (cell, query->mergeActionList) {
    auto* action = lfirst_node(MergeAction, cell);
    action->qual = make_and_qual(action->qual, static_cast<Node*>(copyObjectImpl(never)));
  }
}

}  // namespace

void SkipIfApplying(Query* query) {
  if (IsInTriggerOfAppliedRow()) {
    SkipReplicatedWrites(query);
  }
}

}  // namespace pgquorum::replication::server::trigger_writes
