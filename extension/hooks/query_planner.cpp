// Dispatcher of planner_hook: plans of standby instances, setval() on servers with multi-master
// sites, the size functions on servers with fusion tables, the name 'leader', distributed queries,
// then the hook that was there before, under a PARALLEL hint if there is one.
#include "extension/fusion/instance/member.h"
#include "pgcommon/pg.h"

extern "C" {
#include "optimizer/planner.h"
}

#include "extension/fusion/instance/advisory_locks.h"
#include "extension/fusion/parallel/parallel_hint.h"
#include "extension/fusion/standby/standby_plans.h"
#include "extension/fusion/standby/standby_writes.h"
#include "extension/hooks/hooks.h"
#include "extension/member/leader_alias.h"
#include "extension/replication/own_setval.h"
#include "extension/fusion/statements/relation_sizes.h"
#include "extension/sharding/preload/bridge.h"
#include "extension/router/pooled_session.h"
#include "pgcommon/guc.h"

namespace pgquorum::hooks {

namespace {

planner_hook_type g_next_planner = nullptr;
bool g_has_sites = false;
bool g_has_fusion_tables = false;

PlannedStmt* PlanLocally(Query* query, const char* text, int options, ParamListInfo parameters) {
  auto* next = g_next_planner != nullptr ? g_next_planner : standard_planner;
  return g_has_fusion_tables
             ? fusion::server::PlanWithParallelHint(next, query, text, options, parameters)
             : next(query, text, options, parameters);
}

PlannedStmt* OnPlan(Query* query, const char* text, int options, ParamListInfo parameters) {
  router::server::BeforePlan(text);
  if (fusion::server::WritesOnStandby()) {
    fusion::server::RefuseFunctionsOfPrimary(query);
  }
  if (fusion::server::IsStandbyTransaction()) {
    query = fusion::server::RewriteForStandby(query);
  } else {
    fusion::server::RewriteAfterPromotion(query);
  }
  fusion::server::RedirectAdvisoryLocks(query);
  if (g_has_sites) {
    own_setval::ReplaceCalls(query);
  }
  if (g_has_fusion_tables) {
    relation_sizes::ReplaceCalls(query);
  }
  leader_alias::Resolve(query);
  return PlanDistributed(PlanLocally, query, text, options, parameters);
}

}  // namespace

void InstallQueryPlanner(bool fusion_tables) {
  g_has_sites = guc::replication_databases[0] != '\0';
  g_has_fusion_tables = fusion_tables;
  g_next_planner = planner_hook;
  planner_hook = OnPlan;
}

}  // namespace pgquorum::hooks
