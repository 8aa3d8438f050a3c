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

// In each subtransaction, an SQL function is planned anew and a group needs a savepoint.
bool IsCostlyToDefer(void* value) {
  return DependsOnRow(value) && AnyInTree(value, 0, [](Node* node, int) {
           return check_functions_in_node(
               node, [](Oid function, void*) { return function >= FirstNormalObjectId; }, nullptr);
         });
}

}  // namespace

ScanValues::ScanValues(const ScanPlan& plan, PlanState* scan)
    : values_(ExecInitExprList(plan.parameters, scan)), context_(scan->ps_ExprContext) {
  for (int i = 0; i < list_length(plan.parameters); ++i) {
    void* value = list_nth(plan.parameters, i);
    // The distribution key is needed in any case, and an index scan too would fail for its key.
    const bool fails_at_once = list_member(plan.route, value) ||
                               (list_member_int(plan.scan_keys, i + 1) && IsCostlyToDefer(value));
    deferrable_ = !fails_at_once && CanFail(value) ? bms_add_member(deferrable_, i) : deferrable_;
  }
}

void ScanValues::Bind(Fragment& fragment) {
  fragment.parameters = makeParamList(list_length(values_));
  for (int i = 0; i < list_length(values_); ++i) {
    ExprState* value = list_nth_node(ExprState, values_, i);
    ParamExternData& parameter =
        fragment.parameters->params[i] = {0, true, 0, exprType(AsNode(value->expr))};
    const auto evaluate = [&] {
      parameter.value = ExecEvalExpr(value, context_, &parameter.isnull);
    };
    if (!bms_is_member(i, deferrable_) || MayRunSubplan(value->expr, context_)) {
      evaluate();
    } else if (ErrorData* error = EvaluateAhead(evaluate)) {
      parameter.isnull = true;
      fragment.deferred_errors =
          lappend(fragment.deferred_errors, &(*New<DeferredError>() = {i + 1, value->expr, error}));
    } else if (!DependsOnRow(value->expr)) {
      deferrable_ = bms_del_member(deferrable_, i);  // a stable value will succeed again
    }
  }
}

}  // namespace pgquorum::sharding
