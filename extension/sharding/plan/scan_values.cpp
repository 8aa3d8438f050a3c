#include "extension/sharding/plan/scan_values.h"

#include "extension/sharding/plan/deferred_errors.h"
#include "extension/sharding/plan/guards.h"
#include "extension/sharding/plan/surplus_rows.h"

extern "C" {
#include "executor/executor.h"
#include "executor/nodeSubplan.h"
}

namespace pgquorum::sharding {
namespace {

SubPlanState* PendingInitplan(Node* node, const ExprContext* context) {
  return IsParameter(node, PARAM_EXEC)
             ? static_cast<SubPlanState*>(
                   context->ecxt_param_exec_vals[castNode(Param, node)->paramid].execPlan)
             : nullptr;
}

// Runs those that the expression is sure to read. True if it may still run a plan.
bool RunInitplans(Node* node, ExprContext* context) {
  if (IsA(node, CaseExpr) || IsA(node, CoalesceExpr) || is_andclause(node) || is_orclause(node) ||
      IsA(node, SubPlan)) {
    return AnyInTree(node, 0, [context](Node* part, int) {
      return IsA(part, SubPlan) || PendingInitplan(part, context) != nullptr;
    });
  }
  if (SubPlanState* initplan = PendingInitplan(node, context)) {
    ExecSetParamPlan(initplan, context);
  }
  return AnyChild(node, 0, [context](Node* child, int) { return RunInitplans(child, context); });
}

// In each subtransaction, an SQL function is planned anew and a group needs a savepoint.
bool IsCostlyToDefer(void* value) {
  return DependsOnRow(value) && AnyInTree(value, 0, [](Node* node, int) {
           return check_functions_in_node(
               node, [](Oid function, void*) { return function >= FirstNormalObjectId; }, nullptr);
         });
}

}  // namespace

// An expression that is computed at most once in a run, however many parameters it guards.
struct ScanValues::Term {
  ExprState* state;
  bool deferrable;
  bool is_computed = false;
  NullableDatum result = {};
  ErrorData* error = nullptr;

  void Compute(ExprContext* context) {
    if (std::exchange(is_computed, true)) {
      return;
    }
    const auto evaluate = [&] { result.value = ExecEvalExpr(state, context, &result.isnull); };
    error = nullptr;
    // A plan's buffer pins must not belong to a subtransaction.
    if (!deferrable || RunInitplans(AsNode(state->expr), context)) {
      return evaluate();
    }
    error = EvaluateAhead(evaluate);
    deferrable = error != nullptr || DependsOnRow(state->expr);  // or it will succeed again
  }
};

struct ScanValues::Guard {
  Term* test;
  bool if_true = true;
  bool if_false = false;
  bool if_null = false;

  bool holds() const {
    return test->result.isnull ? if_null : DatumGetBool(test->result.value) ? if_true : if_false;
  }
};

struct ScanValues::Parameter {
  Node* expression;
  List* guards;
  Term* value;

  // The term that has its value or its error. Null if a guard does not hold.
  const Term* Compute(ExprContext* context) const {
    for (const Guard* guard : Each<Guard>(guards)) {
      guard->test->Compute(context);
      if (guard->test->error != nullptr) {
        return guard->test;
      }
      if (!guard->holds()) {
        return nullptr;
      }
    }
    value->Compute(context);
    return value;
  }
};

ScanValues::ScanValues(const ScanPlan& plan, PlanState* scan) : scan_(scan) {
  for (Node* expression : Each(plan.parameters)) {
    List* guards = NIL;
    for (Node* test : Each(GuardsOf(expression))) {
      guards = lappend(guards, GuardFor(test));
    }
    Node* bare = guards == NIL ? expression : WithoutGuards(expression);
    Term* value = TermFor(bare);
    parameters_ = lappend(parameters_, &(*New<Parameter>() = {expression, guards, value}));
    // The distribution key is needed in any case, and an index scan too would fail for its key.
    if (list_member(plan.route, bare) ||
        (list_member_int(plan.scan_keys, list_length(parameters_)) && IsCostlyToDefer(bare))) {
      value->deferrable = false;
    }
  }
}

ScanValues::Term* ScanValues::TermFor(Node* expression) {
  for (Term* term : Each<Term>(IsLeaf(expression) ? NIL : terms_)) {
    if (equal(term->state->expr, expression)) {
      return term;
    }
  }
  Term* term = &(*New<Term>() = {ExecInitExpr(AsExpr(expression), scan_), CanFail(expression)});
  terms_ = lappend(terms_, term);
  return term;
}

// The operand of IS TRUE and its like is often a parameter too.
ScanValues::Guard* ScanValues::GuardFor(Node* test) {
  if (!IsA(test, BooleanTest)) {
    return &(*New<Guard>() = {TermFor(test)});
  }
  const BoolTestType kind = castNode(BooleanTest, test)->booltesttype;
  return &(*New<Guard>() = {
               .test = TermFor(AsNode(castNode(BooleanTest, test)->arg)),
               .if_true = kind == IS_TRUE || kind == IS_NOT_FALSE || kind == IS_NOT_UNKNOWN,
               .if_false = kind == IS_FALSE || kind == IS_NOT_TRUE || kind == IS_NOT_UNKNOWN,
               .if_null = kind == IS_UNKNOWN || kind == IS_NOT_TRUE || kind == IS_NOT_FALSE});
}

void ScanValues::Bind(Fragment& fragment) {
  for (Term* term : Each<Term>(terms_)) {
    term->is_computed = false;
  }
  fragment.parameters = makeParamList(list_length(parameters_));
  int number = 0;
  for (const Parameter* parameter : Each<Parameter>(parameters_)) {
    const Term* term = parameter->Compute(scan_->ps_ExprContext);
    ErrorData* error = term == nullptr ? nullptr : term->error;
    const NullableDatum result =
        term == nullptr || error != nullptr ? NullableDatum{0, true} : term->result;
    fragment.parameters->params[number++] = {result.value, result.isnull, 0,
                                             exprType(parameter->expression)};
    if (error != nullptr) {
      fragment.deferred_errors =
          lappend(fragment.deferred_errors,
                  &(*New<DeferredError>() = {number, parameter->expression, error}));
    }
  }
}

}  // namespace pgquorum::sharding
