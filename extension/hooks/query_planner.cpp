// Dispatcher of planner_hook, on servers with multi-master sites: setval(), then the hook that was
// there before.
#include "pgcommon/pg.h"

extern "C" {
#include "optimizer/planner.h"
}

#include "extension/hooks/hooks.h"
#include "extension/hooks/own_setval.h"
#include "pgcommon/guc.h"

namespace pgquorum::hooks {

namespace {

planner_hook_type g_next_planner = nullptr;

PlannedStmt* OnPlan(Query* query, const char* text, int options, ParamListInfo parameters) {
  own_setval::ReplaceCalls(query);
  auto* next = g_next_planner != nullptr ? g_next_planner : standard_planner;
  return next(query, text, options, parameters);
}

}  // namespace

void InstallQueryPlanner() {
  if (guc::replication_databases[0] != '\0') {
    g_next_planner = planner_hook;
    planner_hook = OnPlan;
  }
}

}  // namespace pgquorum::hooks
