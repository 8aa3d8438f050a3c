#include "extension/sharding/plan/paths.h"

#include "extension/sharding/plan/locus.h"
#include "extension/sharding/plan/group_objects.h"
#include "extension/sharding/plan/guards.h"
#include "extension/sharding/plan/printing.h"
#include "extension/sharding/plan/scan_clauses.h"
#include "extension/sharding/table/row_locks.h"
#include "extension/sharding/table/access_method.h"
#include "extension/sharding/table/ddl.h"
#include "extension/sharding/table/scan.h"
#include "pgcommon/compat_executor.h"

extern "C" {
#include "catalog/namespace.h"
#include "catalog/pg_proc.h"
#include "optimizer/optimizer.h"
#include "optimizer/pathnode.h"
#include "optimizer/paths.h"
#include "optimizer/prep.h"
#include "optimizer/restrictinfo.h"
#include "parser/parsetree.h"
#include "rewrite/rewriteManip.h"
#include "utils/syscache.h"
}

namespace pgquorum::sharding {
namespace {

// In the planner's units, in which processing a row costs 0.01.
constexpr Cost kTripCost = 10;
constexpr Cost kChunkCost = 2;
constexpr Cost kTransferCost = 0.03;

struct FragmentCall {
  ScanPlan plan;
  List* outputs;
  double rows;
};

Oid FragmentFunction() {
  const Oid argument = INTERNALOID;
  return GetSysCacheOid3(PROCNAMEARGSNSP, Anum_pg_proc_oid, CStringGetDatum("fragment"),
                         PointerGetDatum(buildoidvector(&argument, 1)),
                         ObjectIdGetDatum(get_namespace_oid("pgquorum_internal", true)));
}

List* ArgumentsOf(const RangeTblEntry* entry) {
  Node* call = linitial_node(RangeTblFunction, entry->functions)->funcexpr;
  return IsA(call, FuncExpr) ? castNode(FuncExpr, call)->args : NIL;
}

// SQL cannot write a value of the type internal.
const FragmentCall* FragmentCallOf(const RangeTblEntry* entry) {
  const auto* first =
      static_cast<Const*>(ArgumentsOf(entry) == NIL ? nullptr : linitial(ArgumentsOf(entry)));
  const bool ours =
      first != nullptr && IsA(first, Const) && first->consttype == INTERNALOID &&
      !first->constisnull &&
      castNode(FuncExpr, linitial_node(RangeTblFunction, entry->functions)->funcexpr)->funcid ==
          FragmentFunction();
  return ours ? reinterpret_cast<FragmentCall*>(DatumGetPointer(first->constvalue)) : nullptr;
}

void DescribeRoute(const PlannerInfo* root, ScanPlan& plan) {
  // A test without columns can skip the scan, and so can the query above.
  const bool conditional = root->hasPseudoConstantQuals || root->query_level > 1;
  plan.spec.route_is_tentative = conditional && plan.route != NIL && CanFail(linitial(plan.route));
  plan.spec.route_is_mutable = contain_mutable_functions(AsNode(plan.route));
}

Plan* PlanFragment(PlannerInfo* root, RelOptInfo* rel, CustomPath* /*path*/, List* targets,
                   List* clauses, List* /*children*/) {
  const RangeTblEntry* entry = planner_rt_fetch(rel->relid, root);
  const FragmentCall& call = *FragmentCallOf(entry);
  ScanPlan plan = call.plan;
  int next = 1;
  for (List** part : {&plan.parameters, &plan.route, &plan.inputs}) {
    *part = list_truncate(list_copy_tail(ArgumentsOf(entry), next), list_length(*part));
    next += list_length(*part);
  }
  DescribeRoute(root, plan);
  // An input is read once, and need not be kept.
  for (const SubPlan* input : Each<SubPlan>(plan.inputs)) {
    void*& subplan = lfirst(list_nth_cell(root->glob->subplans, input->plan_id - 1));
    if (auto* top = static_cast<Plan*>(subplan); IsA(top, Material) && top->initPlan == NIL) {
      subplan = outerPlan(top);
    }
  }
  List* columns = NIL;
  for (TargetEntry* output : Each<TargetEntry>(call.outputs)) {
    columns = lappend(
        columns,
        makeTargetEntry(AsExpr(makeVarFromTargetEntry(static_cast<int>(rel->relid), output)),
                        output->resno, nullptr, false));
    plan.columns = lappend_int(plan.columns, output->resno);
  }
  CustomScan* node = plan.ToNode(targets, extract_actual_clauses(clauses, false));
  node->custom_scan_tlist = columns;
  return &node->scan.plan;
}

Shipment ShipmentOf(const PlannerInfo* root, const RelOptInfo* rel) {
  List* results = NIL;
  for (; root != nullptr; root = root->parent_root) {
    for (const SubPlan* initplan : Each<SubPlan>(root->init_plans)) {
      results = list_concat(results, initplan->setParam);
    }
  }
  return {.relation = rel->relid, .initplan_results = results};
}

// A condition must not see rows that a policy or barrier view would hide from it.
List* ShippedConditions(const PlannerInfo* root, RelOptInfo* rel, List* clauses) {
  const Shipment shipment = ShipmentOf(root, rel);
  List* shipped = NIL;
  for (RestrictInfo* clause : Each<RestrictInfo>(clauses)) {
    if (!clause->pseudoconstant && restriction_is_securely_promotable(clause, rel) &&
        shipment.Accepts(clause->clause)) {
      shipped = lappend(shipped, clause->clause);
    }
  }
  return shipped;
}

HashEquality RouteOfTable(const Table& table, const RelOptInfo* rel, List* conditions) {
  return table.is_reference()
             ? HashEquality()
             : FindRoute(conditions, list_make1(KeyColumn(table.relation, table.key, rel->relid)),
                         {rel->relid});
}

Plan* PlanTableScan(PlannerInfo* root, RelOptInfo* rel, CustomPath* path, List* targets,
                    List* clauses, List* /*children*/) {
  Relation relation = table_open(planner_rt_fetch(rel->relid, root)->relid, NoLock);
  const Table table = TableOf(relation);
  ScanPlan plan;
  plan.recheck = ShippedConditions(root, rel, clauses);
  List* local = list_difference_ptr(extract_actual_clauses(clauses, false), plan.recheck);
  Bitmapset* used = nullptr;
  pull_varattnos(AsNode(list_make2(rel->reltarget->exprs, local)), rel->relid, &used);
  const auto uses = [used](int number) {
    return bms_is_member(number - FirstLowInvalidHeapAttributeNumber, used);
  };
  plan.spec.keeps_rows = uses(SelfItemPointerAttributeNumber);
  for (int number = 1; number <= relation->rd_att->natts; ++number) {
    if (!TupleDescAttr(relation->rd_att, number - 1)->attisdropped &&
        (plan.spec.keeps_rows || uses(0) || uses(number))) {
      plan.columns = lappend_int(plan.columns, number);
    }
  }
  const PlanRowMark* mark = get_plan_rowmark(root->rowMarks, rel->relid);
  plan.spec.first_copy =
      plan.spec.keeps_rows &&
      (mark == nullptr || mark->strength > LCS_FORKEYSHARE || !SharesKeysAtAnyCopy(relation));
  plan.spec.chunks = table.chunks;
  plan.spec.joins = path->path.param_info != nullptr ? kNestedLoopJoin : 0;
  if (const HashEquality route = RouteOfTable(table, rel, plan.recheck); route.right != nullptr) {
    plan.route = list_make1(route.right);
    DescribeRoute(root, plan);
    plan.spec.route_is_array = route.any;
  }
  const char* tid = !plan.spec.keeps_rows ? "" : plan.columns == NIL ? "ctid" : "ctid, ";
  plan.sql = psprintf("SELECT %s%s FROM %s", tid, ColumnList(relation->rd_att, plan.columns),
                      table.ChunkName());
  Shipment shipment = ShipmentOf(root, rel);
  if (plan.recheck != NIL) {
    plan.sql =
        psprintf("%s WHERE %s", plan.sql, PrintExpression(plan.recheck, table.relation, shipment));
  }
  if (local == NIL) {
    AddScanClauses(root, rel, table, shipment, plan);
  }
  plan.parameters = shipment.parameters;
  plan.scan_keys = shipment.scan_keys;
  table_close(relation, NoLock);
  CustomScan* node = plan.ToNode(targets, local);
  node->scan.scanrelid = rel->relid;
  return &node->scan.plan;
}

const CustomPathMethods kFragmentPath = {"Distributed Fragment", PlanFragment, nullptr};
const CustomPathMethods kTablePath = {"Distributed Table", PlanTableScan, nullptr};

// Returns the paths that the planner would have used on a local table.
List* TakePaths(RelOptInfo* rel) {
  rel->consider_parallel = false;
  rel->partial_pathlist = NIL;
  return std::exchange(rel->pathlist, NIL);
}

bool GroupsCanFollow(const PlannerInfo* root, RelOptInfo* rel, Path* path) {
  List* parts = NIL;
  if (IsA(path, IndexPath)) {
    List* conditions = NIL;
    for (const IndexClause* clause : Each<IndexClause>(castNode(IndexPath, path)->indexclauses)) {
      conditions = lappend(conditions, clause->rinfo);
    }
    return GroupsHaveIndex(castNode(IndexPath, path)->indexinfo->indexoid) &&
           list_length(ShippedConditions(root, rel, conditions)) == list_length(conditions);
  }
  if (IsA(path, BitmapHeapPath)) {
    parts = list_make1(castNode(BitmapHeapPath, path)->bitmapqual);
  } else if (IsA(path, BitmapAndPath)) {
    parts = castNode(BitmapAndPath, path)->bitmapquals;
  } else if (IsA(path, BitmapOrPath)) {
    parts = castNode(BitmapOrPath, path)->bitmapquals;
  }
  bool can = true;
  for (Path* part : Each<Path>(parts)) {
    can = can && GroupsCanFollow(root, rel, part);
  }
  return can;
}

List* TakeUsablePaths(const PlannerInfo* root, RelOptInfo* rel) {
  List* usable = NIL;
  for (Path* path : Each<Path>(TakePaths(rel))) {
    usable = GroupsCanFollow(root, rel, path) ? lappend(usable, path) : usable;
  }
  return usable;
}

// The local paths that tell what the groups' work costs.
List* TakePathsOfChunks(PlannerInfo* root, RelOptInfo* rel) {
  const int count = list_length(rel->pathlist);
  if (List* usable = TakeUsablePaths(root, rel); list_length(usable) == count) {
    return usable;
  }
  // The others may have displaced the best usable ones, so each index gets a turn alone.
  List* paths = list_make1(create_seqscan_path(root, rel, rel->lateral_relids, 0));
  List* indexes = rel->indexlist;
  for (IndexOptInfo* index : Each<IndexOptInfo>(indexes)) {
    rel->indexlist = list_make1(index);
    create_index_paths(root, rel);
    paths = list_concat(paths, TakeUsablePaths(root, rel));
  }
  rel->indexlist = indexes;
  return paths;
}

void AddRemotePath(RelOptInfo* rel, const Path* local, const CustomPathMethods* methods,
                   Cost overhead) {
  CustomPath* path = makeNode(CustomPath);
  path->methods = methods;
  path->flags = CUSTOMPATH_SUPPORT_PROJECTION;
  path->path.pathtype = T_CustomScan;
  path->path.parent = rel;
  path->path.pathtarget = rel->reltarget;
  path->path.param_info = local->param_info;
  path->path.rows = local->param_info != nullptr ? local->param_info->ppi_rows : rel->rows;
  path->path.startup_cost = local->total_cost + overhead;
  path->path.total_cost = path->path.startup_cost + path->path.rows * kTransferCost;
  add_path(rel, &path->path);
}

void RefuseWhatNeedsBlocks(const PlannerInfo* root, const RelOptInfo* rel, RangeTblEntry* entry) {
  if (entry->tablesample != nullptr) {
    Unsupported("distributed tables do not support TABLESAMPLE",
                "Filter by a hash of the key, or by random().");
  }
  for (const RestrictInfo* clause : Each<RestrictInfo>(rel->baserestrictinfo)) {
    if (IsA(clause->clause, CurrentOfExpr)) {
      Unsupported("distributed tables do not support WHERE CURRENT OF",
                  "Identify rows by their primary key.");
    }
  }
  // For a partition, the table that the query names has the list of used columns.
  for (Index index = rel->relid; root->append_rel_array != nullptr &&
                                 root->append_rel_array[index] != nullptr &&
                                 OidIsValid(root->append_rel_array[index]->parent_reloid);) {
    index = root->append_rel_array[index]->parent_relid;
    entry = planner_rt_fetch(index, root);
  }
  RefuseUseOfSystemColumns(root->parse, entry);
}

}  // namespace

void RefuseUseOfSystemColumns(const Query* query, RangeTblEntry* entry) {
  for (int number = SelfItemPointerAttributeNumber; number > TableOidAttributeNumber; --number) {
    if (bms_is_member(number - FirstLowInvalidHeapAttributeNumber,
                      compat::PermissionsOf(query, entry)->selectedCols)) {
      RefuseSystemColumns();
    }
  }
}

RangeTblEntry* FragmentEntry(const ScanPlan& plan, List* outputs, double rows) {
  FragmentCall* call = &(*New<FragmentCall>() = {plan, outputs, rows});
  List* arguments = list_make1(
      makeConst(INTERNALOID, -1, InvalidOid, sizeof(Datum), PointerGetDatum(call), false, true));
  for (const List* part : {plan.parameters, plan.route, plan.inputs}) {
    arguments = list_concat(arguments, Copy(part));
  }
  RangeTblFunction* function = makeNode(RangeTblFunction);
  function->funcexpr = AsNode(makeFuncExpr(FragmentFunction(), RECORDOID, arguments, InvalidOid,
                                           InvalidOid, COERCE_EXPLICIT_CALL));
  castNode(FuncExpr, function->funcexpr)->funcretset = true;
  for (const TargetEntry* output : Each<TargetEntry>(outputs)) {
    function->funccolnames =
        lappend(function->funccolnames, makeString(psprintf("c%d", ++function->funccolcount)));
    function->funccoltypes = lappend_oid(function->funccoltypes, exprType(AsNode(output->expr)));
    function->funccoltypmods =
        lappend_int(function->funccoltypmods, exprTypmod(AsNode(output->expr)));
    function->funccolcollations =
        lappend_oid(function->funccolcollations, exprCollation(AsNode(output->expr)));
  }
  RangeTblEntry* entry = makeNode(RangeTblEntry);
  entry->rtekind = RTE_FUNCTION;
  entry->functions = list_make1(function);
  entry->eref = makeAlias("fragment", function->funccolnames);
  entry->inFromCl = true;
  return entry;
}

void SetDistributedPaths(PlannerInfo* root, RelOptInfo* rel, Index /*index*/,
                         RangeTblEntry* entry) {
  if (IS_DUMMY_REL(rel)) {
    return;
  }
  if (const FragmentCall* call = entry->rtekind == RTE_FUNCTION ? FragmentCallOf(entry) : nullptr) {
    rel->rows = clamp_row_est(call->rows * rel->rows / Max(rel->tuples, 1));
    rel->tuples = call->rows;
    return AddRemotePath(rel, static_cast<Path*>(linitial(TakePaths(rel))), &kFragmentPath,
                         kTripCost);
  }
  if (entry->rtekind != RTE_RELATION || entry->inh) {
    return;
  }
  Relation relation = table_open(entry->relid, NoLock);
  if (IsDistributed(relation)) {
    const Table table = TableToScan(relation);
    RefuseWhatNeedsBlocks(root, rel, entry);
    for (const Path* local : Each<Path>(TakePathsOfChunks(root, rel))) {
      List* joining = local->param_info == nullptr
                          ? NIL
                          : ShippedConditions(root, rel, local->param_info->ppi_clauses);
      if (joining != NIL || bms_equal(PATH_REQ_OUTER(local), rel->lateral_relids)) {
        const HashEquality route = RouteOfTable(
            table, rel, list_concat(joining, extract_actual_clauses(rel->baserestrictinfo, false)));
        AddRemotePath(
            rel, local, &kTablePath,
            kTripCost + (route.right != nullptr && !route.any ? 1 : table.chunks) * kChunkCost);
      }
    }
  }
  table_close(relation, NoLock);
}

}  // namespace pgquorum::sharding
