// Dispatchers of post_parse_analyze_hook, planner_hook, get_relation_info_hook and
// set_rel_pathlist_hook.
#include "extension/hooks/hooks.h"

extern "C" {
#include "optimizer/plancat.h"
#include "parser/analyze.h"
}

namespace pgquorum::hooks {

namespace {

post_parse_analyze_hook_type g_next_analyze = nullptr;
planner_hook_type g_next_planner = nullptr;
get_relation_info_hook_type g_next_relation = nullptr;
set_rel_pathlist_hook_type g_next_paths = nullptr;

void OnAnalyzed(ParseState* state, Query* query, JumbleState* jumble) {
  if (g_next_analyze != nullptr) {
    g_next_analyze(state, query, jumble);
  }
  Notify<&Handlers::after_analysis>(state, query);
}

PlannedStmt* PlanLocally(Query* query, const char* text, int options, ParamListInfo parameters) {
  auto* next = g_next_planner != nullptr ? g_next_planner : standard_planner;
  return next(query, text, options, parameters);
}

PlannedStmt* OnPlan(Query* query, const char* text, int options, ParamListInfo parameters) {
  Notify<&Handlers::before_plan>(query, text);
  return Around<&Handlers::plan, PlanLocally>(query, text, options, parameters);
}

void OnRelation(PlannerInfo* root, Oid relation, bool inherits, RelOptInfo* info) {
  if (g_next_relation != nullptr) {
    g_next_relation(root, relation, inherits, info);
  }
  Notify<&Handlers::describe_relation>(root, relation, info);
}

void OnPaths(PlannerInfo* root, RelOptInfo* rel, Index index, RangeTblEntry* entry) {
  if (g_next_paths != nullptr) {
    g_next_paths(root, rel, index, entry);
  }
  // Last: any other path would read a distributed table's empty local indexes.
  Notify<&Handlers::set_paths>(root, rel, index, entry);
}

}  // namespace

void InstallPlanner() {
  if (BecomesHandled<&Handlers::after_analysis>()) {
    g_next_analyze = std::exchange(post_parse_analyze_hook, OnAnalyzed);
  }
  if (BecomesHandled<&Handlers::before_plan, &Handlers::plan>()) {
    g_next_planner = std::exchange(planner_hook, OnPlan);
  }
  if (BecomesHandled<&Handlers::describe_relation>()) {
    g_next_relation = std::exchange(get_relation_info_hook, OnRelation);
  }
  if (BecomesHandled<&Handlers::set_paths>()) {
    g_next_paths = std::exchange(set_rel_pathlist_hook, OnPaths);
  }
}

}  // namespace pgquorum::hooks
