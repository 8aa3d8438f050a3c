// Tables are added at the other sites when the adding transaction commits, after its deferred
// triggers. By then its subtransactions are settled and all tables of a cycle of foreign keys are
// known (sql/replication/table_enrollment.sql).
#include "pgcommon/pg.h"

#include <utility>

extern "C" {
#include "access/xact.h"
}

#include "bgworkers/replication/remote/site_branches.h"
#include "pgcommon/ask.h"

namespace pgquorum::replication::server {

namespace {

bool g_has_additions = false;

void OnAddingTransaction(XactEvent event, void*) {
  if (!std::exchange(g_has_additions, false)) {
    return;
  }
  if (event == XACT_EVENT_PRE_COMMIT && pg::IsInstalled()) {
    pg::AskAsSuperuser("SELECT pgquorum_internal.distribute_additions()");
  } else if (event == XACT_EVENT_PRE_PREPARE) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("a transaction that adds replicated tables cannot be prepared")));
  }
}

}  // namespace

}  // namespace pgquorum::replication::server

PGQUORUM_FUNCTION(pgquorum_distribute_at_commit) {
  namespace server = pgquorum::replication::server;
  static bool registered = false;
  if (!std::exchange(registered, true)) {
    // The newest callback runs first, so this one runs before the branches are prepared.
    server::RegisterBranches();
    // lint: allow(xact_callback) another library
    RegisterXactCallback(server::OnAddingTransaction, nullptr);
  }
  server::g_has_additions = true;
  PG_RETURN_VOID();
}
