// Dispatcher of ProcessUtility_hook.
//
// Order: router, the names of settings, admission, ALTER SYSTEM of a member, fence, the snapshot's
// fusion commit number, the access method of fusion indexes, the hook that was there before, rows
// that COPY brought. COMMIT PREPARED and ROLLBACK PREPARED have no transaction id of their own, so
// no transaction callback sees them: they are fenced here.
#include "extension/settings/setting_names.h"
#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "commands/prepare.h"
#include "miscadmin.h"
#include "nodes/parsenodes.h"
#include "tcop/utility.h"
#include "utils/acl.h"
}

#include "extension/fusion/standby/standby_writes.h"
#include "extension/member/admission.h"
#include "extension/replication/capture_trigger.h"
#include "extension/member/commit_gate.h"
#include "extension/fusion/statements/fusion_utility.h"
#include "extension/hooks/hooks.h"
#include "extension/settings/managed_settings.h"
#include "extension/member/query_latency.h"
#include "extension/replication/read_level.h"
#include "extension/replication/replicated_ddl.h"
#include "extension/sharding/preload/bridge.h"
#include "extension/router/pooled_session.h"
#include "pgcommon/branch_origin.h"
#include "pgcommon/guard.h"

namespace pgquorum::hooks {

namespace {

ProcessUtility_hook_type g_next = nullptr;

bool IsTransactionControl(const Node* node) {
  return IsA(node, TransactionStmt);
}

bool EndsPrepared(Node* node) {
  if (!IsA(node, TransactionStmt)) {
    return false;
  }
  TransactionStmtKind kind = castNode(TransactionStmt, node)->kind;
  return kind == TRANS_STMT_COMMIT_PREPARED || kind == TRANS_STMT_ROLLBACK_PREPARED;
}

// The protocol can prepare a statement that executes itself. GetCommandLogLevel() would follow it
// without end; the server alone runs out of stack, and says so.
void RefuseEndlessExecute(Node* node) {
  List* seen = NIL;
  while (node != nullptr) {
    if (IsA(node, ExplainStmt)) {
      node = castNode(ExplainStmt, node)->query;
    } else if (IsA(node, Query)) {
      node = castNode(Query, node)->utilityStmt;
    } else if (IsA(node, ExecuteStmt)) {
      const char* name = castNode(ExecuteStmt, node)->name;
      const PreparedStatement* prepared = FetchPreparedStatement(name, false);
      RawStmt* raw = prepared == nullptr ? nullptr : prepared->plansource->raw_parse_tree;
      if (list_member_ptr(seen, raw)) {
        ereport(ERROR, (errcode(ERRCODE_STATEMENT_TOO_COMPLEX),
                        errmsg("prepared statement \"%s\" executes itself", name)));
      }
      seen = lappend(seen, raw);
      node = raw == nullptr ? nullptr : raw->stmt;
    } else {
      return;
    }
  }
}

// ALTER SYSTEM writes no WAL, and repairs what may have closed the gate.
bool Writes(Node* node) {
  if (IsA(node, AlterSystemStmt)) {
    return false;
  }
  LogStmtLevel level = GetCommandLogLevel(node);
  return level == LOGSTMT_DDL || level == LOGSTMT_MOD;
}

// Any role can choose such a name, but only a site may keep its rows out of the stream with it.
bool EndsBranchWithRows(const UtilityCall& c) {
  return pg::IsBranchWithRows(castNode(TransactionStmt, c.statement->utilityStmt)->gid) &&
         (superuser() || is_member_of_role(GetUserId(), get_role_oid("pgquorum_site", true)));
}

void EndPrepared(const UtilityCall& c) {
  bool with_rows = EndsBranchWithRows(c);
  commit_gate::BeginCommit();
  if (with_rows) {
    pg::BeginSchemaChangeCommit();
  }
  PG_TRY();
  { c.Run(); }
  PG_CATCH();
  {
    pg::EndSchemaChangeCommit();
    commit_gate::AbortCommit();
    PG_RE_THROW();
  }
  PG_END_TRY();
  pg::EndSchemaChangeCommit();
  commit_gate::EndCommit();
}

void RunUtility(PlannedStmt* statement, const char* query, bool read_only_tree,
                ProcessUtilityContext context, ParamListInfo params, QueryEnvironment* environment,
                DestReceiver* dest, QueryCompletion* completion) {
  statement = setting_names::Translate(statement);
  auto* next = g_next != nullptr ? g_next : standard_ProcessUtility;
  UtilityCall call = {next,   statement,   query, read_only_tree, context,
                      params, environment, dest,  completion};
  Node* node = statement->utilityStmt;
  if (!IsTransactionControl(node)) {
    admission::CheckStatement();
    if (managed_settings::Handle(node, context == PROCESS_UTILITY_TOPLEVEL)) {
      if (completion != nullptr) {
        SetQueryCompletion(completion, CMDTAG_ALTER_SYSTEM, 0);
      }
      return;
    }
    if (Writes(node) && !fusion::server::WritesOnStandby()) {
      commit_gate::RefuseWrites();
    }
    if (capture_trigger::SkipsStatement(node, context)) {
      return;
    }
    call.statement = capture_trigger::Protect(statement);
    fusion_utility::Before(call);
    if (IsA(node, CopyStmt)) {
      read_level::BeforeCopy(castNode(CopyStmt, node));
    }
  }
  const bool distributed = !IsTransactionControl(node) && BeforeDistributedDdl(call);
  if (EndsPrepared(node)) {
    EndPrepared(call);
  } else {
    replicated_ddl::Run(call, fusion_utility::Run);
  }
  if (distributed) {
    ShardingModule()->after_ddl(node);
  } else if (IsA(node, CopyStmt) && ShardingModule() != nullptr) {
    ShardingModule()->after_run();
  }
  managed_settings::AfterStatement(node);
  router::server::AfterUtility(node);
  query_latency::NoteWork();
}

void OnUtility(PlannedStmt* statement, const char* query, bool read_only_tree,
               ProcessUtilityContext context, ParamListInfo params, QueryEnvironment* environment,
               DestReceiver* dest, QueryCompletion* completion) {
  RefuseEndlessExecute(statement->utilityStmt);
  if (router::server::BeforeUtility(statement->utilityStmt)) {
    return;
  }
  const List* parts = setting_names::Expand(statement);
  if (parts == NIL) {
    RunUtility(statement, query, read_only_tree, context, params, environment, dest, completion);
  }
  for (int i = 0; i < list_length(parts); ++i) {
    RunUtility(list_nth_node(PlannedStmt, parts, i), query, false, context, params, environment,
               dest, completion);
    CommandCounterIncrement();  // the parts of ALTER ROLE change the same row
  }
}

}  // namespace

void InstallUtility() {
  g_next = ProcessUtility_hook;
  ProcessUtility_hook = OnUtility;
}

}  // namespace pgquorum::hooks
