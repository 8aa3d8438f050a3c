#include "extension/sharding/plan/scan_values.h"

#include "extension/sharding/plan/deferred_errors.h"
#include "extension/sharding/plan/guards.h"
#include "extension/sharding/plan/surplus_rows.h"

extern "C" {
#include "executor/executor.h"
}

namespace pgquorum::sharding {
namespace {

// A subtransaction would take the buffer pins of such a plan away.
bool MayRunSubplan(Expr* value, const ExprContext* context) {
  return AnyInTree(value, 0, [context](Node* node, int) {
    return IsA(node, SubPlan) ||
           (IsParameter(node, PARAM_EXEC) &&
            context->ecxt_param_exec_vals[castNode(Param, node)->paramid].execPlan != nullptr);
  });
}

}  // namespace

ScanValues::ScanValues(const ScanPlan& plan, PlanState* scan)
    : values_(ExecInitExprList(plan.parameters, scan)), context_(scan->ps_ExprContext) {
  for (int i = 0; i < list_length(plan.parameters); ++i) {
    void* value = list_nth(plan.parameters, i);
    // Without its key, the scan cannot run at all.
    if (list_member(plan.route, value) || !CanFail(value)) {
      continue;
    }
    fallible_ = bms_add_member(fallible_, i);
    // With workers no error can be deferred, and one bad outer row would end the query.
    if (DependsOnRow(value)) {
      scan->state->es_plannedstmt->parallelModeNeeded = false;
    }
  }
}

void ScanValues::Bind(Fragment& fragment) const {
  fragment.parameters = makeParamList(list_length(values_));
  for (int i = 0; i < list_length(values_); ++i) {
    ExprState* value = list_nth_node(ExprState, values_, i);
    ParamExternData& parameter =
        fragment.parameters->params[i] = {0, true, 0, exprType(AsNode(value->expr))};
    const auto evaluate = [&] {
      parameter.value = ExecEvalExpr(value, context_, &parameter.isnull);
    };
    if (!bms_is_member(i, fallible_) || MayRunSubplan(value->expr, context_)) {
      evaluate();
    } else if (ErrorData* error = EvaluateAhead(evaluate)) {
      parameter.isnull = true;
      fragment.deferred_errors =
          lappend(fragment.deferred_errors, &(*New<DeferredError>() = {i + 1, value->expr, error}));
    }
  }
}

}  // namespace pgquorum::sharding
