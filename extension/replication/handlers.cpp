#include "extension/replication/handlers.h"

extern "C" {
#include "access/xlog.h"
#include "miscadmin.h"
#include "utils/acl.h"
}

#include "extension/replication/capture_trigger.h"
#include "extension/replication/ddl_no_op.h"
#include "extension/replication/ddl_scope.h"
#include "extension/replication/own_setval.h"
#include "extension/replication/read_level.h"
#include "extension/replication/replicated_ddl.h"
#include "extension/replication/replication_login.h"
#include "extension/replication/schema_change.h"
#include "extension/replication/seed_values.h"
#include "extension/replication/trigger_writes.h"
#include "extension/replication/unpublished_catalog.h"
#include "pgcommon/ask.h"
#include "pgcommon/branch_origin.h"
#include "pgcommon/guard.h"
#include "pgcommon/guc.h"
#include "pgcommon/site_transactions.h"

namespace pgquorum::hooks {
namespace {

replication::SiteTransactions g_site = {};

void TellSite(XactEvent event) {
  if (g_site.transaction != nullptr) {
    g_site.transaction(event);
  }
}

void RestrictLogin(const Login& login) {
  if (login.authenticated && !login.routed) {
    replication_login::Prepare(login.port);
  }
  if (login.authenticated) {
    replication_login::RestrictDecoding(login.port);
  }
}

bool ProtectCapture(UtilityCall& call) {
  Node* node = call.statement->utilityStmt;
  if (capture_trigger::SkipsStatement(node, call.context)) {
    return true;
  }
  call.statement = capture_trigger::Protect(call.statement);
  if (IsA(node, CopyStmt)) {
    read_level::BeforeCopy(castNode(CopyStmt, node));
  }
  return false;
}

// Any role can choose such a name, but only a site may keep its rows out of the stream with it.
bool EndsBranchWithRows(const UtilityCall& call) {
  return call.EndsPrepared() &&
         pg::IsBranchWithRows(castNode(TransactionStmt, call.statement->utilityStmt)->gid) &&
         (superuser() || is_member_of_role(GetUserId(), get_role_oid("pgquorum_site", true)));
}

void RunAtSites(RunUtility next, UtilityCall call) {
  if (EndsBranchWithRows(call)) {
    pg::BeginSchemaChangeCommit(
        pg::CommitOfBranch(castNode(TransactionStmt, call.statement->utilityStmt)->gid));
    pg::Finally([&] { next(call); }, [] { pg::EndSchemaChangeCommit(); });
  } else {
    static RunUtility inner = next;  // the same at each call
    replicated_ddl::Run(call, [](UtilityCall here) { seed_values::RunStatement(here, inner); });
  }
}

void RewriteForReplication(Query*& query, const char* /*text*/) {
  unpublished_catalog::HideTables(query);
  if (guc::replication_databases[0] != '\0') {
    own_setval::ReplaceCalls(query);
    trigger_writes::SkipIfApplying(query);
    query = seed_values::ReplaceDraws(query);
  }
}

// pg_upgrade queries each database of the old server before it changes anything.
void RefuseUpgradeOfSite(const QueryStart& /*start*/) {
  static bool checked = false;
  if (!checked && pg::IsInstalled() && replicated_ddl::IsInGroup()) {
    ereport(ERROR,
            (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
             errmsg("pg_upgrade cannot upgrade a multi-master site"),
             errdetail("It discards the site's commit timestamps and replication positions."),
             errhint("Join a site of the new version instead, or call "
                     "system.leave_replication_group() first.")));
  }
  checked = true;
}

}  // namespace

Handlers ReplicationUpgradeHandlers() {
  Handlers handlers = {};
  handlers.before_query = RefuseUpgradeOfSite;
  return handlers;
}

Handlers ReplicationHandlers() {
  *find_rendezvous_variable(replication::kSiteTransactions) = &g_site;
  Handlers handlers = {};
  handlers.login = RestrictLogin;
  if (guc::replication_databases[0] != '\0' || XLogLogicalInfoActive()) {
    handlers.before_plan = RewriteForReplication;
  }
  handlers.before_table_write = [](Oid table) {
    capture_trigger::RefuseBypass(table);
    replicated_ddl::BeforeWrite(table);
  };
  handlers.before_query = [](const QueryStart& start) {
    if (start.runs) {
      read_level::BeforeQuery(start.query);
    }
  };
  handlers.before_utility = ProtectCapture;
  handlers.run_utility = RunAtSites;
  handlers.access_object = replicated_ddl::CheckObjectAccess;
  handlers.check_commit = [](const Commit& commit) { TellSite(commit.event()); };
  handlers.end_transaction = TellSite;
  handlers.subtransaction = [](SubXactEvent event) {
    if (g_site.subtransaction != nullptr) {
      g_site.subtransaction(event);
    }
  };
  handlers.before_decode = [](LogicalDecodingContext* context, XLogRecordBuffer* record) {
    replication_login::CheckDecoding(context, record);
    unpublished_catalog::HideChanges(context);
  };
  return handlers;
}

}  // namespace pgquorum::hooks
