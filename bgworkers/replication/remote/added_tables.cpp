// Tables are added at the other sites when the adding transaction commits, after its deferred
// triggers. By then its subtransactions are settled and all tables of a cycle of foreign keys are
// known (sql/replication/table_enrollment.sql).
#include "pgcommon/pg.h"

#include <utility>

extern "C" {
#include "access/xact.h"
}

#include "pgcommon/ask.h"
#include "bgworkers/replication/transaction_events.h"

namespace pgquorum::replication::server {

namespace {

bool g_has_additions = false;

}  // namespace

void DistributeAdditions(XactEvent event) {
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

}  // namespace pgquorum::replication::server

PGQUORUM_FUNCTION(pgquorum_distribute_at_commit) {
  namespace server = pgquorum::replication::server;
  server::FollowTransactions();
  server::g_has_additions = true;
  PG_RETURN_VOID();
}
