#include "cachefusion/service/hint.h"
#include "extension/fusion/engine/engine.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/table.h"
#include "access/transam.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type_d.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/cost.h"
#include "optimizer/optimizer.h"
#include "optimizer/paths.h"
#include "utils/lsyscache.h"
}

#include "extension/fusion/parallel/instance_gather.h"
#include "extension/fusion/parallel/parallel_hint.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/extension_presence.h"
#include "pgcommon/guard.h"
#include "pgcommon/guc.h"
#include "pgcommon/query_hint.h"
#include "pgcommon/tree_walk.h"

namespace pgquorum::fusion::server {
namespace {

// The planner's settings that decide on a parallel plan.
struct Parallelism {
  int workers;
  double setup_cost;
  double tuple_cost;
  int least_pages;
  // Nodes that share memory or order among their processes.
  bool gather_merge;
  bool hash;
  bool append;

  void Swap() {
    std::swap(workers, max_parallel_workers_per_gather);
    std::swap(setup_cost, parallel_setup_cost);
    std::swap(tuple_cost, parallel_tuple_cost);
    std::swap(least_pages, min_parallel_table_scan_size);
    std::swap(gather_merge, enable_gathermerge);
    std::swap(hash, enable_parallel_hash);
    std::swap(append, enable_parallel_append);
  }
};

// The session's own, while a hint's are in force.
Parallelism* g_displaced = nullptr;

// Calls `plan` with the settings swapped, and with `displaced` as g_displaced.
template <typename F>
PlannedStmt* PlanSwapped(Parallelism& settings, Parallelism* displaced, F plan) {
  PlannedStmt* statement = nullptr;
  Parallelism* before = std::exchange(g_displaced, displaced);
  settings.Swap();
  pg::Finally([&] { statement = plan(); },
              [&] {
                settings.Swap();
                g_displaced = before;
              });
  return statement;
}

// Any other function could read ordinary tables, which lag on a standby, or the server's state.
bool DependsOnServer(Oid function, void* /*context*/) {
  const char volatility = func_volatile(function);
  return volatility == PROVOLATILE_VOLATILE ||
         (volatility == PROVOLATILE_STABLE && function >= FirstNormalObjectId);
}

bool IsServerCall(Node* node) {
  return check_functions_in_node(node, DependsOnServer, nullptr);
}

struct TablesRead {
  bool fusion = false;
  bool other = false;
};

TablesRead TablesOf(const PlannedStmt* statement) {
  TablesRead read;
  ListCell* cell = nullptr;
  foreach (cell, statement->rtable) {
    const auto* entry = lfirst_node(RangeTblEntry, cell);
    if (entry->rtekind == RTE_RELATION && entry->relkind != RELKIND_PARTITIONED_TABLE &&
        entry->relkind != RELKIND_VIEW) {
      Relation table = table_open(entry->relid, NoLock);
      (IsFusionTable(table) ? read.fusion : read.other) = true;
      table_close(table, NoLock);
    }
  }
  return read;
}

// Calls `visit` with the place of each child.
template <typename F>
void ForChildren(Plan* plan, F visit) {
  for (Plan** child : {&plan->lefttree, &plan->righttree}) {
    if (*child != nullptr) {
      visit(*child);
    }
  }
  if (IsA(plan, SubqueryScan)) {
    visit(castNode(SubqueryScan, plan)->subplan);
  }
  ListCell* cell = nullptr;
  foreach (cell, IsA(plan, Append)        ? castNode(Append, plan)->appendplans
                 : IsA(plan, MergeAppend) ? castNode(MergeAppend, plan)->mergeplans
                                          : NIL) {
    auto* child = static_cast<Plan*>(lfirst(cell));
    visit(child);
    lfirst(cell) = child;
  }
}

bool SharesOnlySequentialScans(Plan* plan) {
  bool only = !plan->parallel_aware || IsA(plan, SeqScan);
  ForChildren(plan, [&](Plan* child) { only = only && SharesOnlySequentialScans(child); });
  return only;
}

// The type of an anonymous record is known to the process alone that has made it.
bool ReturnsRecords(const Plan* plan) {
  ListCell* cell = nullptr;
  foreach (cell, plan->targetlist) {
    const Oid type = exprType(reinterpret_cast<Node*>(lfirst_node(TargetEntry, cell)->expr));
    if (type == RECORDOID || type == RECORDARRAYOID) {
      return true;
    }
  }
  return false;
}

bool CanSpread(const Gather* gather) {
  Plan* subplan = outerPlan(gather);
  const Bitmapset* outer_values = bms_del_member(bms_copy(subplan->extParam), gather->rescan_param);
  return bms_is_empty(outer_values) && SharesOnlySequentialScans(subplan) &&
         !ReturnsRecords(subplan);
}

void SetDop(Plan*& plan, int dop, bool spread) {
  if (!IsA(plan, Gather)) {
    ForChildren(plan, [&](Plan*& child) { SetDop(child, dop, spread); });
  } else if (Gather* gather = castNode(Gather, plan); !gather->single_copy) {
    gather->num_workers = dop - 1;
    plan = spread && CanSpread(gather) ? MakeInstanceGather(gather, dop) : plan;
  }
}

}  // namespace

PlannedStmt* PlanWithParallelHint(planner_hook_type planner, Query* query, const char* text,
                                  int options, ParamListInfo parameters) {
  if (g_displaced != nullptr) {  // the query of a function that the planner evaluates
    return PlanSwapped(*g_displaced, nullptr, [&] {
      return PlanWithParallelHint(planner, query, text, options, parameters);
    });
  }
  const bool in_use = pg::LookForExtension() == pg::Presence::kPresent;
  const char* hint = in_use ? pg::FindHint(query, text) : nullptr;
  const int dop = pg::HintedDop(hint);
  if (dop == 0) {
    PlannedStmt* statement = planner(query, text, options, parameters);
    // On other tables, a hint that we cannot read is another product's, and only a comment.
    if (hint != nullptr && TablesOf(statement).fusion) {
      pg::Boundary([&] { return ParseParallelHint(hint, guc::default_dop); });
    }
    return statement;
  }
  const bool portable = IsInstance() && !pg::AnyNode(reinterpret_cast<Node*>(query), IsServerCall);
  Parallelism settings = {dop - 1, 0, 0, 0, false, false, false};
  PlannedStmt* statement =
      PlanSwapped(settings, &settings, [&] { return planner(query, text, options, parameters); });
  SetDop(statement->planTree, dop, portable && !TablesOf(statement).other);
  return statement;
}

}  // namespace pgquorum::fusion::server
