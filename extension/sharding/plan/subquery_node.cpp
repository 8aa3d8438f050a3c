#include "extension/sharding/plan/subquery_node.h"

#include "extension/sharding/plan/scan_node.h"
#include "extension/sharding/plan/scan_runs.h"
#include "extension/sharding/plan/subplan_calls.h"

extern "C" {
#include "access/relscan.h"
#include "optimizer/tlist.h"
}

namespace pgquorum::sharding {
namespace {

// Only the node that has it can evaluate it.
bool IsColumn(const Node* node) {
  return IsA(node, Var) || IsA(node, Aggref) || IsA(node, GroupingFunc) || IsA(node, WindowFunc);
}

// Copies of a subplan share their scans, which cannot tell whose answer they hold.
bool HasOtherCall(List* expressions, const SubPlan* call) {
  return AnyInTree(expressions, 0, [call](Node* node, int) {
    return IsA(node, SubPlan) && castNode(SubPlan, node)->plan_id == call->plan_id &&
           !equal(castNode(SubPlan, node)->args, call->args);
  });
}

struct Subquery {
  const SubPlan* call;
  List* ways;
  List* guards;
  ExprState* guard = nullptr;
};

List* SubqueriesToLookUp(const PlannedStmt* statement, List* conditions, List* targets,
                         bool drained) {
  const List* calls = SubplanCallsOf(AsNode(conditions != NIL ? linitial(conditions) : targets));
  List* subqueries = NIL;
  for (const SubplanCall* found : Each<SubplanCall>(calls)) {
    const SubPlan* call = found->subplan;
    // Behind a guard, the very first run could be for a surplus row.
    bool suits = (drained || found->guards == NIL) && !call->parallel_safe &&
                 !HasOtherCall(list_make2(conditions, targets), call);
    Bitmapset* parameters = nullptr;
    for (int i = 0; i < list_length(call->args); ++i) {
      suits = suits && IsColumn(AsNode(list_nth(call->args, i)));
      parameters = bms_add_member(parameters, list_nth_int(call->parParam, i));
    }
    auto* plan = static_cast<Plan*>(list_nth(statement->subplans, call->plan_id - 1));
    const bool limited = call->subLinkType != EXPR_SUBLINK && call->subLinkType != ARRAY_SUBLINK &&
                         call->subLinkType != MULTIEXPR_SUBLINK;
    if (List* ways = suits ? WaysToScans(parameters, plan, limited, limited) : NIL) {
      subqueries = lappend(subqueries, &(*New<Subquery>() = {call, ways, found->guards}));
    }
  }
  return subqueries;
}

bool IsSubqueryNode(const PlanState* node) {
  return IsA(node, CustomScanState) &&
         castNode(CustomScan, node->plan)->methods == SubqueryNodeMethods();
}

// The one scan that stands at the row which `node` has returned, or null.
ScanState* ScanAt(PlanState* node) {
  switch (node == nullptr ? T_Invalid : nodeTag(node)) {
    case T_SeqScanState:
    case T_SampleScanState:
    case T_IndexScanState:
    case T_IndexOnlyScanState:
    case T_BitmapHeapScanState:
    case T_TidScanState:
    case T_TidRangeScanState:
    case T_CustomScanState:
      return reinterpret_cast<ScanState*>(node);
    case T_ResultState:
    case T_LimitState:
      return ScanAt(outerPlanState(node));
    case T_SubqueryScanState:
      return ScanAt(castNode(SubqueryScanState, node)->subplan);
    default:
      return nullptr;
  }
}

class SubqueryNode {
 public:
  void Enable(bool to_end) {
    PlanState& self = state_.ss.ps;
    // The guards get copies of rows, in another kind of slot than the source's.
    self.outeropsset = true;
    self.outeropsfixed = false;
    FollowScan();
    const bool drained = to_end && SpecOf(state_).drained;
    if (subqueries_ == NIL && (drained || SpecOf(state_).allows_surplus)) {
      InContext(self.state->es_query_cxt, [&] {
        subqueries_ = SubqueriesToLookUp(self.state->es_plannedstmt, self.plan->qual,
                                         self.plan->targetlist, drained);
        for (Subquery* subquery : Each<Subquery>(subqueries_)) {
          subquery->guard = ExecInitQual(subquery->guards, &self);
        }
      });
    }
    if (drained) {
      rows_.ExpectDraining();
    }
  }

  void Obey(const LimitState* limit) { limit_ = limit; }

  TupleTableSlot* Next() {
    PlanState* self = &state_.ss.ps;
    for (;;) {
      CHECK_FOR_INTERRUPTS();
      ResetExprContext(self->ps_ExprContext);
      if (subqueries_ != NIL && rows_.is_used_up()) {
        ReadAhead();
      }
      TupleTableSlot* row = subqueries_ != NIL ? rows_.Take() : ExecProcNode(source());
      if (TupIsNull(row)) {
        ExecClearTuple(state_.ss.ss_ScanTupleSlot);
        return nullptr;
      }
      ShowPosition(subqueries_ != NIL ? row->tts_tid : SourcePosition());
      TupleTableSlot* result = Evaluate(row);
      rows_.EndTurn();
      if (result != nullptr) {
        return result;
      }
      InstrCountFiltered1(self, 1);
    }
  }

  void Rescan() {
    ExecClearTuple(state_.ss.ss_ScanTupleSlot);
    read_ = 0;
    PassBoundDown();
    rows_.Rescan(source());
  }

 private:
  PlanState* source() const { return state_.ss.ps.lefttree; }

  // WHERE CURRENT OF does not look through a custom node, but takes it for a table's scan.
  void FollowScan() {
    scan_ = ScanAt(source());
    ScanState* lowest = scan_;
    while (lowest != nullptr && IsSubqueryNode(&lowest->ps)) {
      lowest = ScanAt(outerPlanState(lowest));
    }
    state_.ss.ss_currentRelation = lowest != nullptr ? lowest->ss_currentRelation : nullptr;
  }

  ItemPointerData SourcePosition() const {
    return scan_ == nullptr ? ItemPointerData{}
           : IsA(scan_, IndexOnlyScanState)
               ? castNode(IndexOnlyScanState, scan_)->ioss_ScanDesc->xs_heaptid
               : scan_->ss_ScanTupleSlot->tts_tid;
  }

  void ShowPosition(ItemPointerData tid) const {
    if (Relation table = state_.ss.ss_currentRelation) {
      TupleTableSlot* position = ExecStoreAllNullTuple(state_.ss.ss_ScanTupleSlot);
      position->tts_tid = tid;
      position->tts_tableOid = table->rd_id;
    }
  }

  // Null if a condition rejects it.
  TupleTableSlot* Evaluate(TupleTableSlot* row) const {
    const PlanState& self = state_.ss.ps;
    self.ps_ExprContext->ecxt_outertuple = row;
    if (!ExecQual(self.qual, self.ps_ExprContext)) {
      return nullptr;
    }
    // An empty select list has no projection.
    return self.ps_ProjInfo != nullptr ? ExecProject(self.ps_ProjInfo)
                                       : ExecStoreAllNullTuple(self.ps_ResultTupleSlot);
  }

  // A Limit lets a Sort keep only the first rows, but does not look through a custom node.
  void PassBoundDown() {
    if (limit_ != nullptr) {
      const bool bounded = !limit_->noCount && limit_->limitOption != LIMIT_OPTION_WITH_TIES &&
                           limit_->count <= PG_INT64_MAX - limit_->offset;
      bound_ = bounded ? limit_->count + limit_->offset : -1;
      ExecSetTupleBound(bound_, source());
    }
  }

  List* RunsFor(TupleTableSlot* row) const {
    const EState* executor = state_.ss.ps.state;
    ExprContext* context = state_.ss.ps.ps_ExprContext;
    ResetExprContext(context);
    context->ecxt_outertuple = row;
    List* runs = NIL;
    for (const Subquery* subquery : Each<Subquery>(subqueries_)) {
      if (!ExecQual(subquery->guard, context)) {
        continue;
      }
      const SubPlan* call = subquery->call;
      for (int i = 0; i < list_length(call->args); ++i) {
        ParamExecData& parameter = executor->es_param_exec_vals[list_nth_int(call->parParam, i)];
        parameter.value =
            slot_getattr(row, list_nth_node(Var, call->args, i)->varattno, &parameter.isnull);
      }
      auto* top = static_cast<PlanState*>(list_nth(executor->es_subplanstates, call->plan_id - 1));
      runs = list_concat(runs, RunsBelow(top, subquery->ways));
    }
    return runs;
  }

  void ReadAhead() {
    if (read_ == 0) {
      PassBoundDown();
    }
    read_ += rows_.Read(source(), bound_ < 0 ? kReadAheadRows : bound_ - read_,
                        [this](TupleTableSlot* row) {
                          row->tts_tid = SourcePosition();
                          return RunsFor(row);
                        });
  }

  CustomScanState state_ = {};
  List* subqueries_ = NIL;  // none until batches are enabled
  const LimitState* limit_ = nullptr;
  int64 bound_ = -1;  // of `read_`
  int64 read_ = 0;
  ScanState* scan_ = nullptr;
  LookupBatch rows_;
};

constexpr char kSubqueryName[] = "Distributed Subquery";
using SubqueryMethods = ReadAheadMethods<SubqueryNode, kSubqueryName>;

// Through the nodes that drop no row, as ExecSetTupleBound() goes.
void AnnounceLimit(const LimitState* limit, PlanState* node) {
  if (node == nullptr || node->qual != nullptr) {
    return;
  }
  if (IsSubqueryNode(node)) {
    reinterpret_cast<SubqueryNode*>(node)->Obey(limit);
  }
  if (IsSubqueryNode(node) || IsA(node, ResultState)) {
    AnnounceLimit(limit, outerPlanState(node));
  } else if (IsA(node, SubqueryScanState)) {
    AnnounceLimit(limit, castNode(SubqueryScanState, node)->subplan);
  }
  for (PlanState* branch : BranchesOf(node)) {
    AnnounceLimit(limit, branch);
  }
}

}  // namespace

bool CanGiveUpExpressions(Plan* plan) {
  if (plan->async_capable) {
    return false;
  }
  switch (nodeTag(plan)) {
    case T_SeqScan:
    case T_IndexScan:
    case T_IndexOnlyScan:
    case T_BitmapHeapScan:
    case T_FunctionScan:
    case T_ValuesScan:
    case T_CteScan:
    case T_SubqueryScan:
    case T_NestLoop:
    case T_HashJoin:
    case T_MergeJoin:
    case T_Agg:
    case T_Group:
      return true;
    case T_WindowAgg:
      return castNode(WindowAgg, plan)->runCondition == NIL;  // which reads its select list
    case T_Result:
      return outerPlan(plan) != nullptr;
    default:
      return IsDistributedScan(plan);
  }
}

List* SubqueryWays(const PlannedStmt* statement, List* conditions, List* targets, bool drained) {
  List* ways = NIL;
  for (const Subquery* subquery :
       Each<Subquery>(SubqueriesToLookUp(statement, conditions, targets, drained))) {
    ways = list_concat(ways, subquery->ways);
  }
  return ways;
}

List* ReadFromOutput(List* expressions, Plan* source) {
  Node* rewritten = Substitute(expressions, 0, [source](Node* node, int) -> Node* {
    if (!IsColumn(node)) {
      return nullptr;
    }
    source->targetlist = add_to_flat_tlist(source->targetlist, list_make1(node));
    return AsNode(
        makeVarFromTargetEntry(OUTER_VAR, tlist_member(AsExpr(node), source->targetlist)));
  });
  return castNode(List, rewritten);
}

const CustomScanMethods* SubqueryNodeMethods() {
  return &SubqueryMethods::kPlan;
}

void EnableSubqueryBatches(PlanState* node, bool to_end) {
  if (IsSubqueryNode(node)) {
    reinterpret_cast<SubqueryNode*>(node)->Enable(to_end);
  } else if (IsA(node, LimitState)) {
    AnnounceLimit(castNode(LimitState, node), outerPlanState(node));
  }
}

}  // namespace pgquorum::sharding
