#include "extension/sharding/plan/policies.h"

#include "extension/sharding/plan/merge.h"

extern "C" {
#include "optimizer/clauses.h"
#include "optimizer/optimizer.h"
#include "parser/parsetree.h"
#include "rewrite/rewriteManip.h"
}

namespace pgquorum::sharding {
namespace {

// PostgreSQL's test distrusts some nodes also where they see no column.
bool MayLeak(Node* condition) {
  return contain_leaked_vars(Substitute(condition, 0, [](Node* node, int) {
    const bool blind =
        !IsA(node, List) && !IsA(node, CaseWhen) && !AnyInTree(node, 0, [](Node* part, int) {
          return IsA(part, Var) || IsA(part, CaseTestExpr);
        });
    return IsA(node, SubLink) ? node : blind ? makeBoolConst(false, true) : nullptr;
  }));
}

// The policies, followed by the parts of the condition.
List* AppendGuarded(List* policies, Node* condition) {
  List* all = list_copy(policies);
  for (Node* part : Each(Conjuncts(condition))) {
    if (list_member(policies, part)) {
      continue;
    }
    if (policies != NIL && MayLeak(part)) {
      CaseWhen* visible = makeNode(CaseWhen);
      visible->expr = AsExpr(AllOf(Copy(policies)));
      visible->result = AsExpr(part);
      CaseExpr* guard = makeNode(CaseExpr);
      guard->casetype = BOOLOID;
      guard->args = list_make1(visible);
      guard->defresult = AsExpr(makeBoolConst(false, false));
      part = AsNode(guard);
    }
    all = lappend(all, part);
  }
  return all;
}

bool HasPolicies(const Query* level) {
  bool has = false;
  for (const RangeTblEntry* entry : Each<RangeTblEntry>(level->rtable)) {
    has = has || entry->securityQuals != NIL;
  }
  return has;
}

class PolicyInliner {
 public:
  explicit PolicyInliner(Query* level) : level_(level) {}

  // False if the level is spoiled.
  bool Run() {
    List* policies = NIL;
    for (Node* member : Each(level_->jointree->fromlist)) {
      policies = list_concat(policies, Take(member));
    }
    // The planner moves a condition to WHERE if it has no aggregate once it is simplified.
    safe_ = safe_ && !MayLeak(Substitute(level_->havingQual, 0, [](Node* node, int) {
              return IsA(node, Aggref) ? makeBoolConst(false, true) : nullptr;
            }));
    safe_ = safe_ && !(in_outer_join_ && MayLeak(level_->jointree->quals));
    level_->jointree->quals = AllOf(AppendGuarded(policies, level_->jointree->quals));
    return safe_ && Shipment().Accepts(level_->jointree);
  }

 private:
  // Returns the policies that have yet to be applied to the rows of the tree.
  List* Take(Node* tree) {
    if (IsA(tree, RangeTblRef)) {
      RangeTblEntry* entry = rt_fetch(castNode(RangeTblRef, tree)->rtindex, level_->rtable);
      List* policies = NIL;
      for (Node* policy : Each(std::exchange(entry->securityQuals, NIL))) {
        safe_ = safe_ && !checkExprHasSubLink(policy);
        policies = AppendGuarded(policies, policy);
      }
      safe_ = safe_ && !entry->lateral;
      return policies;
    }
    JoinExpr* join = castNode(JoinExpr, tree);
    List* kept = Take(join->jointype == JOIN_RIGHT ? join->rarg : join->larg);
    List* other = Take(join->jointype == JOIN_RIGHT ? join->larg : join->rarg);
    safe_ = safe_ && join->jointype != JOIN_FULL && join->alias == nullptr && !MayLeak(join->quals);
    if (join->jointype == JOIN_INNER || other == NIL) {
      return list_concat(kept, other);
    }
    in_outer_join_ = true;
    join->quals = AllOf(list_concat(other, Conjuncts(join->quals)));
    return kept;
  }

  Query* level_;
  bool safe_ = true;
  bool in_outer_join_ = false;  // a policy is, where WHERE cannot use it as a guard
};

}  // namespace

Query* InlinePolicies(Query* query) {
  if (!AnyInTree(query, -1, [](Node* node, int) {
        return IsA(node, Query) && HasPolicies(castNode(Query, node));
      })) {
    return query;
  }
  Query* copy = Copy(query);
  // The planner would move conditions into other kinds of subquery, past the guards.
  List* inner_first = list_make1(copy);
  AnyInTree(copy, -1, [&](Node* node, int) {
    if (const auto* link = reinterpret_cast<SubLink*>(node);
        IsA(node, SubLink) &&
        (link->subLinkType == EXISTS_SUBLINK || link->subLinkType == EXPR_SUBLINK)) {
      inner_first = lcons(link->subselect, inner_first);
    }
    return false;
  });
  for (Query* level : Each<Query>(inner_first)) {
    if (HasPolicies(level) && !PolicyInliner(level).Run()) {
      return query;
    }
  }
  return copy;
}

}  // namespace pgquorum::sharding
