// The entry of multi-master's handlers: what the sessions of a site do about schema changes,
// sequences and read levels. Capturing and applying rows needs libpq and is in
// pgquorum_replication, to which the events of transactions are passed on once a process has loaded
// it.
#include "extension/hooks/events.h"

extern "C" {
#include "miscadmin.h"
#include "utils/acl.h"
}

#include "extension/modules/entry.h"
#include "extension/replication/capture_trigger.h"
#include "extension/replication/ddl_no_op.h"
#include "extension/replication/ddl_scope.h"
#include "extension/replication/own_setval.h"
#include "extension/replication/read_level.h"
#include "extension/replication/replicated_ddl.h"
#include "extension/replication/schema_change.h"
#include "extension/replication/seed_values.h"
#include "extension/replication/trigger_writes.h"
#include "pgcommon/branch_origin.h"
#include "pgcommon/guard.h"
#include "pgcommon/guc.h"
#include "pgcommon/site_transactions.h"

namespace pgquorum::replication::server {
namespace {

replication::SiteTransactions g_site = {};

void TellSite(XactEvent event) {
  if (g_site.transaction != nullptr) {
    g_site.transaction(event);
  }
}

bool ProtectCapture(pg::UtilityCall& call) {
  Node* node = call.statement->utilityStmt;
  call.statement = capture_trigger::Protect(call.statement);
  if (IsA(node, CopyStmt)) {
    hooks::read_level::BeforeCopy(castNode(CopyStmt, node));
  }
  return false;
}

// Any role can choose such a name, but only a site may keep its rows out of the stream with it.
bool EndsBranchWithRows(const pg::UtilityCall& call) {
  return call.EndsPrepared() &&
         pg::IsBranchWithRows(castNode(TransactionStmt, call.statement->utilityStmt)->gid) &&
         (superuser() || is_member_of_role(GetUserId(), get_role_oid("pgquorum_site", true)));
}

void RunAtSites(hooks::RunUtility next, pg::UtilityCall call) {
  if (EndsBranchWithRows(call)) {
    pg::BeginSchemaChangeCommit(
        pg::CommitOfBranch(castNode(TransactionStmt, call.statement->utilityStmt)->gid));
    pg::Finally([&] { next(call); }, [] { pg::EndSchemaChangeCommit(); });
  } else {
    static hooks::RunUtility inner = next;  // the same at each call
    hooks::replicated_ddl::Run(
        call, [](pg::UtilityCall here) { seed_values::RunStatement(here, inner); });
  }
}

void RewriteForReplication(Query*& query, const char* /*text*/) {
  own_setval::ReplaceCalls(query);
  trigger_writes::SkipIfApplying(query);
  query = seed_values::ReplaceDraws(query);
}

void AttachReplication(bool /*member*/) {
  *find_rendezvous_variable(replication::kSiteTransactions) = &g_site;
  hooks::Handlers handlers = {};
  if (guc::replication_databases[0] != '\0') {
    handlers.before_plan = RewriteForReplication;
  }
  handlers.before_table_write = [](Oid table) {
    capture_trigger::RefuseBypass(table);
    schema_changes::BeforeWrite(table);
  };
  handlers.before_query = [](const hooks::QueryStart& start) {
    if (start.runs) {
      hooks::read_level::BeforeQuery(start.query);
    }
  };
  handlers.before_utility = ProtectCapture;
  handlers.run_utility = RunAtSites;
  handlers.access_object = schema_changes::CheckObjectAccess;
  handlers.check_commit = [](const hooks::Commit& commit) { TellSite(commit.event()); };
  handlers.end_transaction = TellSite;
  handlers.subtransaction = [](SubXactEvent event) {
    if (g_site.subtransaction != nullptr) {
      g_site.subtransaction(event);
    }
  };
  hooks::Attach(hooks::Part::kReplication, handlers);
}

}  // namespace
}  // namespace pgquorum::replication::server

PGQUORUM_MODULE(pgquorum::replication::server::AttachReplication);
