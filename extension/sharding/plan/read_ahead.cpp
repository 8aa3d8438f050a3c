#include "extension/sharding/plan/read_ahead.h"

#include "extension/sharding/plan/lock_node.h"
#include "extension/sharding/plan/lookup_node.h"
#include "extension/sharding/plan/scan_node.h"
#include "extension/sharding/plan/surplus_rows.h"
#include "extension/sharding/plan/subquery_node.h"
#include "extension/sharding/plan/subquery_placement.h"
#include "extension/sharding/plan/upsert_node.h"
#include "extension/sharding/plan/user_code.h"
#include "extension/sharding/table/pruning.h"

extern "C" {
#include "parser/parsetree.h"
}

namespace pgquorum::sharding {
namespace {

List* g_watching_executors = NIL;

Plan* NodeAbove(Plan* source, const CustomScanMethods* methods, const ReadAheadSpec& spec) {
  CustomScan* node = makeNode(CustomScan);
  node->methods = methods;
  node->custom_private = list_make5_int(spec.in_step, spec.ordered, spec.shares_table, spec.drained,
                                        spec.allows_surplus);
  PlaceAbove(node->scan.plan, source);
  return &node->scan.plan;
}

void InsertBelow(Plan* parent, const CustomScanMethods* methods, const ReadAheadSpec& spec) {
  Plan* source = outerPlan(parent);
  Plan& plan = *NodeAbove(source, methods, spec);
  plan.targetlist = PassedColumns(source);
  outerPlan(parent) = &plan;
}

// Whether a node reads all rows of its outer side, given whether all its own are read.
bool DrainsOuterSide(Plan* plan, bool drained) {
  switch (nodeTag(plan)) {
    case T_ModifyTable:
    case T_Sort:
    case T_Hash:
      return true;
    case T_Agg:
      return drained || castNode(Agg, plan)->aggstrategy == AGG_PLAIN ||
             castNode(Agg, plan)->aggstrategy == AGG_HASHED;
    case T_WindowAgg:
      return drained && castNode(WindowAgg, plan)->runCondition == NIL;
    case T_LockRows:
    case T_NestLoop:
    case T_Result:
    case T_Unique:
      return drained;
    default:
      return false;
  }
}

void AddInitPlanResults(Plan* plan, Bitmapset*& parameters) {
  if (plan == nullptr) {
    return;
  }
  check_stack_depth();
  for (const SubPlan* init : Each<SubPlan>(plan->initPlan)) {
    for (int i = 0; i < list_length(init->setParam); ++i) {
      parameters = bms_add_member(parameters, list_nth_int(init->setParam, i));
    }
  }
  Plan* first = IsA(plan, SubqueryScan) ? castNode(SubqueryScan, plan)->subplan : outerPlan(plan);
  for (Plan* child :
       Each<Plan>(list_concat(list_make2(first, innerPlan(plan)), BranchesOf(plan)))) {
    AddInitPlanResults(child, parameters);
  }
}

// A cursor may do so without SCROLL.
bool MayGoBackward(int options) {
  return (options & CURSOR_OPT_SCROLL) != 0 ||
         (options & (CURSOR_OPT_NO_SCROLL | CURSOR_OPT_PARALLEL_OK)) == 0;
}

class ReadAheadPlanner {
 public:
  ReadAheadPlanner(PlannedStmt* statement, const ReadAheadSpec& spec, bool lifts_subqueries)
      : statement_(statement),
        trees_(lcons(statement->planTree, list_copy(statement->subplans))),
        spec_(spec),
        lifts_subqueries_(lifts_subqueries) {}

  void Run() {
    for (Plan* tree : Each<Plan>(statement_->subplans == NIL ? NIL : trees_)) {
      AddInitPlanResults(tree, init_results_);
    }
    Visit(statement_->planTree, true);
    VisitEach(statement_->subplans, false);
  }

 private:
  const RangeTblEntry* Entry(Index index) const {
    return rt_fetch(static_cast<int>(index), statement_->rtable);
  }

  Oid RootOf(const ModifyTable* change) const {
    return PartitionRootOf(Entry(change->nominalRelation)->relid);
  }

  // Only an upsert can meet the rows that another part inserts.
  bool SharesTable(const ModifyTable* change) const {
    bool shares = false;
    for (const ModifyTable* other : Each<ModifyTable>(trees_)) {
      shares = shares || (other != nullptr && other != change && IsA(other, ModifyTable) &&
                          (change->operation == CMD_INSERT || other->operation != CMD_INSERT ||
                           other->onConflictAction == ONCONFLICT_UPDATE) &&
                          RootOf(other) == RootOf(change));
    }
    return shares;
  }

  void VisitChange(ModifyTable* change) {
    Plan* source = outerPlan(change);
    ReadAheadSpec spec = spec_;
    spec.shares_table = SharesTable(change);
    spec.in_step =
        spec.in_step || spec.shares_table || (IsA(source, Result) && outerPlan(source) == nullptr);
    if (change->onConflictAction != ONCONFLICT_NONE) {
      // These would draw from a sequence out of turn.
      spec.in_step =
          spec.in_step || DrawsValues(list_make3(change->onConflictSet, change->onConflictWhere,
                                                 change->returningLists));
      if (ExecCleanTargetListLength(source->targetlist) == list_length(source->targetlist)) {
        InsertBelow(&change->plan, UpsertNodeMethods(), spec);
      }
    } else if (change->operation != CMD_INSERT && !spec.in_step &&
               (!IsLockingScan(source) || AsksForOrigins(change))) {
      InsertBelow(&change->plan, LockNodeMethods(), spec);
    }
  }

  // A foreign key does for each updated row, and a scan does not tell.
  bool AsksForOrigins(const ModifyTable* change) const {
    Relation table = table_open(Entry(change->nominalRelation)->relid, NoLock);
    const bool asks = change->operation == CMD_UPDATE && outerPlan(change)->plan_rows > 1 &&
                      RelationGetFKeyList(table) != NIL;
    table_close(table, NoLock);
    return asks;
  }

  void VisitLocks(LockRows* locks) {
    Plan* source = outerPlan(locks);
    bool remote = false;
    for (const PlanRowMark* mark : Each<PlanRowMark>(locks->rowMarks)) {
      remote = remote ||
               (RowMarkRequiresRowShareLock(mark->markType) && FindTable(Entry(mark->rti)->relid));
    }
    if (remote && !spec_.in_step &&
        !IsLockingScan(IsA(source, Sort) ? outerPlan(source) : source)) {
      InsertBelow(&locks->plan, LockNodeMethods(), spec_);
    }
  }

  // `whole` runs the nodes `ways` for each row of `source`.
  bool AllowsSurplus(const Plan* whole, Plan* source, const List* ways) const {
    // An InitPlan runs at the first use of its result, which could be for a surplus row.
    bool allows = !bms_overlap(whole->allParam, init_results_) && AllowsSurplusRows(source, false);
    for (Plan* node : Each<Plan>(ways)) {
      allows = allows && (!IsDistributedScan(node) || AllowsSurplusRuns(node));
    }
    return allows;
  }

  void VisitLoop(NestLoop* join, bool drained) {
    const List* inner = spec_.in_step ? NIL : NodesToLookUp(join);
    if (inner == NIL) {
      return;
    }
    ReadAheadSpec spec = spec_;
    spec.drained = drained;
    spec.allows_surplus = AllowsSurplus(&join->join.plan, outerPlan(join), inner);
    if (spec.drained || spec.allows_surplus) {
      InsertBelow(&join->join.plan, LookupNodeMethods(), spec);
    }
  }

  // The select list and each condition get a node of their own, so that nothing is looked up for
  // a row that an earlier condition rejects.
  Plan* LiftSubqueries(Plan* plan, bool drained) {
    for (int kept = list_length(plan->qual); kept >= 0; --kept) {
      List* conditions = list_copy_tail(plan->qual, kept);
      const List* ways = SubqueryWays(statement_, conditions, plan->targetlist, drained);
      if (ways == NIL) {
        continue;
      }
      const Plan whole = *plan;
      plan->qual = list_truncate(list_copy(plan->qual), kept);
      plan->targetlist = plan->initPlan = NIL;
      List* targets = ReadFromOutput(whole.targetlist, plan);
      conditions = ReadFromOutput(conditions, plan);
      ReadAheadSpec spec = spec_;
      spec.drained = drained;
      spec.allows_surplus = AllowsSurplus(&whole, plan, ways);
      if (spec.drained || spec.allows_surplus) {
        Plan* node = NodeAbove(LiftSubqueries(plan, drained), SubqueryNodeMethods(), spec);
        node->targetlist = targets;
        node->qual = conditions;
        node->initPlan = whole.initPlan;
        return node;
      }
      *plan = whole;
    }
    return plan;
  }

  void VisitEach(List* plans, bool drained) {
    for (int i = 0; i < list_length(plans); ++i) {
      auto* plan = static_cast<Plan*>(list_nth(plans, i));
      Visit(plan, drained);
      lfirst(list_nth_cell(plans, i)) = plan;
    }
  }

  // `marked`: a merge join may return to an earlier row of it.
  void Visit(Plan*& plan, bool drained, bool marked = false) {
    if (plan == nullptr) {
      return;
    }
    check_stack_depth();
    if (lifts_subqueries_) {
      PlaceSubqueries(statement_, plan, DrainsOuterSide(plan, drained));
    }
    Visit(outerPlan(plan), DrainsOuterSide(plan, drained), marked && IsA(plan, Result));
    Visit(innerPlan(plan), false, IsA(plan, MergeJoin));
    VisitEach(BranchesOf(plan), drained && IsA(plan, Append));
    if (IsA(plan, SubqueryScan)) {
      Visit(castNode(SubqueryScan, plan)->subplan, drained);
    } else if (IsA(plan, LockRows) && drained) {
      VisitLocks(castNode(LockRows, plan));
    } else if (IsA(plan, Limit) && IsA(outerPlan(plan), LockRows)) {
      VisitLocks(castNode(LockRows, outerPlan(plan)));  // the node obeys this limit
    } else if (IsA(plan, NestLoop)) {
      VisitLoop(castNode(NestLoop, plan), drained);
    } else if (IsA(plan, ModifyTable) &&
               DistributionOf(Entry(castNode(ModifyTable, plan)->nominalRelation))) {
      VisitChange(castNode(ModifyTable, plan));
    }
    if (lifts_subqueries_ && !marked && CanGiveUpExpressions(plan)) {
      plan = LiftSubqueries(plan, drained);
    }
  }

  PlannedStmt* statement_;
  List* trees_;
  Bitmapset* init_results_ = nullptr;
  ReadAheadSpec spec_;
  bool lifts_subqueries_;
};

}  // namespace

PlannedStmt* PlanWithReadAhead(Query* query, const PlanRequest& request) {
  ReadAheadSpec spec;
  bool may_need = false;
  bool has_subqueries = false;
  AnyInTree(query, -1, [&](Node* node, int) {
    if (const auto* level = reinterpret_cast<Query*>(node); IsA(node, Query)) {
      spec.ordered = spec.ordered || level->sortClause != NIL;
      has_subqueries = has_subqueries || level->hasSubLinks;
      may_need = may_need || list_length(level->rtable) > 1 || level->hasSubLinks ||
                 level->rowMarks != NIL || level->onConflict != nullptr ||
                 (level->commandType != CMD_SELECT && level->commandType != CMD_INSERT);
    }
    return false;
  });
  spec.in_step = may_need && MaySeeWrites(query);
  const bool lifts_subqueries =
      has_subqueries && !spec.in_step && !DrawsValues(query) &&
      !(query->commandType == CMD_SELECT && MayGoBackward(request.options));
  PlannedStmt* statement = request.Plan(query);
  if (may_need) {
    ReadAheadPlanner(statement, spec, lifts_subqueries).Run();
  }
  return statement;
}

ReadAheadSpec SpecOf(const CustomScanState& node) {
  const List* flags = castNode(CustomScan, node.ss.ps.plan)->custom_private;
  return {linitial_int(flags) != 0, lsecond_int(flags) != 0, lthird_int(flags) != 0,
          lfourth_int(flags) != 0, llast_int(flags) != 0};
}

void PlaceAbove(Plan& plan, Plan* source) {
  plan.startup_cost = source->startup_cost;
  plan.total_cost = source->total_cost;
  plan.plan_rows = source->plan_rows;
  plan.plan_width = source->plan_width;
  plan.extParam = bms_copy(source->extParam);
  plan.allParam = bms_copy(source->allParam);
  plan.lefttree = source;
}

List* PassedColumns(const Plan* source) {
  List* columns = NIL;
  for (TargetEntry* target : Each<TargetEntry>(source->targetlist)) {
    TargetEntry* passed = flatCopyTargetEntry(target);
    if (!IsA(target->expr, Const)) {  // a dropped column needs one
      passed->expr = AsExpr(makeVarFromTargetEntry(OUTER_VAR, target));
    }
    columns = lappend(columns, passed);
  }
  return columns;
}

List* BranchesOf(Plan* plan) {
  return IsA(plan, Append)        ? castNode(Append, plan)->appendplans
         : IsA(plan, MergeAppend) ? castNode(MergeAppend, plan)->mergeplans
                                  : NIL;
}

std::span<PlanState*> BranchesOf(PlanState* node) {
  if (auto* append = reinterpret_cast<AppendState*>(node); IsA(node, AppendState)) {
    return {append->appendplans, static_cast<Size>(append->as_nplans)};
  }
  if (auto* merge = reinterpret_cast<MergeAppendState*>(node); IsA(node, MergeAppendState)) {
    return {merge->mergeplans, static_cast<Size>(merge->ms_nplans)};
  }
  return {};
}

void WatchRuns(EState* executor) {
  auto* end = static_cast<MemoryContextCallback*>(
      MemoryContextAlloc(executor->es_query_cxt, sizeof(MemoryContextCallback)));
  end->func = [](void* ended) {
    g_watching_executors = list_delete_ptr(g_watching_executors, ended);
  };
  end->arg = executor;
  MemoryContextRegisterResetCallback(executor->es_query_cxt, end);
  InContext(TopMemoryContext,
            [executor] { g_watching_executors = lappend(g_watching_executors, executor); });
}

bool WatchesRuns(const EState* executor) {
  return list_member_ptr(g_watching_executors, executor);
}

void RowsAhead::Clear() {
  MemoryContextReset(memory_);
  rows_ = NIL;
  taken_ = 0;
}

TupleTableSlot* RowsAhead::Read(PlanState* source) {
  if (drained_ || !HasRoomForRow(size(), memory_)) {
    return nullptr;
  }
  TupleTableSlot* row = ExecProcNode(source);
  drained_ = TupIsNull(row);
  if (drained_) {
    return nullptr;
  }
  row = CopyOfRow(row, memory_);
  InContext(memory_, [&] { rows_ = lappend(rows_, row); });
  return row;
}

void RowsAhead::Rescan(PlanState* source) {
  taken_ = size();
  drained_ = false;
  if (source->chgParam == nullptr) {
    ExecReScan(source);
  }
}

TupleTableSlot* CopyOfRow(TupleTableSlot* row, MemoryContext memory) {
  TupleTableSlot* copy = nullptr;
  InContext(memory,
            [&] { copy = MakeSingleTupleTableSlot(row->tts_tupleDescriptor, &TTSOpsVirtual); });
  ReleaseTupleDesc(row->tts_tupleDescriptor);
  return ExecCopySlot(copy, row);
}

bool HasRoomForRow(int rows, MemoryContext memory) {
  return rows < kReadAheadRows && MemoryContextMemAllocated(memory, false) < Size{8} * kBatchBytes;
}

}  // namespace pgquorum::sharding
