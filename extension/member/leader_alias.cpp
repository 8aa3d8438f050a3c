#include "extension/member/leader_alias.h"

extern "C" {
#include "catalog/pg_collation.h"
#include "catalog/pg_type.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "parser/parsetree.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
}

#include <algorithm>
#include <array>
#include <string_view>

#include "pgcommon/internal_function.h"
#include "pgcommon/compat.h"

namespace pgquorum::member::leader_alias {
namespace {

// The functions behind the views. node_id is their first column.
constexpr std::array<std::string_view, 3> kAliased = {"node_stats", "network_latency",
                                                      "memory_usage"};

struct Scope {
  const Query* query;
  const Scope* outer;
};

bool IsAliasedFunction(const RangeTblEntry& entry) {
  const char* name = entry.eref->aliasname;
  if (entry.rtekind != RTE_FUNCTION || std::ranges::count(kAliased, name) == 0) {
    return false;
  }
  const Node* call = linitial_node(RangeTblFunction, entry.functions)->funcexpr;
  return IsA(call, FuncExpr) &&
         reinterpret_cast<const FuncExpr*>(call)->funcid == pg::FindInternalFunction(name, 0);
}

// Follows a column down through views and subqueries.
bool IsNodeId(const Node* node, const Scope* scope) {
  if (!IsA(node, Var)) {
    return false;
  }
  const auto* var = reinterpret_cast<const Var*>(node);
  for (Index level = 0; level < var->varlevelsup && scope != nullptr; ++level) {
    scope = scope->outer;
  }
  if (scope == nullptr) {
    return false;
  }
  const RangeTblEntry* entry = rt_fetch(var->varno, scope->query->rtable);
  if (entry->rtekind != RTE_SUBQUERY) {
    return var->varattno == 1 && IsAliasedFunction(*entry);
  }
  const TargetEntry* column = get_tle_by_resno(entry->subquery->targetList, var->varattno);
  const Scope inner{entry->subquery, scope};
  return column != nullptr && IsNodeId(reinterpret_cast<const Node*>(column->expr), &inner);
}

// Null if this database has no such function.
Node* ResolvedName(Node* name) {
  const Oid function = pg::FindInternalFunction("resolve_node", 1);
  return OidIsValid(function) ? reinterpret_cast<Node*>(makeFuncExpr(
                                    function, TEXTOID, lappend(NIL, name), DEFAULT_COLLATION_OID,
                                    DEFAULT_COLLATION_OID, COERCE_EXPLICIT_CALL))
                              : nullptr;
}

Node* ResolveValue(Node* value) {
  // Drivers send parameters as varchar.
  const Node* bare = strip_implicit_coercions(value);
  Node* resolved = IsA(bare, Const) || IsA(bare, Param) ? ResolvedName(value) : nullptr;
  return resolved == nullptr ? value : resolved;
}

// array_replace(array, 'leader', resolve_node('leader'))
Node* ResolveArray(Node* array) {
  const auto alias = [] {
    return reinterpret_cast<Node*>(makeConst(TEXTOID, -1, DEFAULT_COLLATION_OID, -1,
                                             CStringGetTextDatum("leader"), false, false));
  };
  Node* leader = ResolvedName(alias());
  return leader == nullptr
             ? array
             : reinterpret_cast<Node*>(makeFuncExpr(
                   F_ARRAY_REPLACE, TEXTARRAYOID,
                   lappend(lappend(lappend(NIL, array), alias()), leader), DEFAULT_COLLATION_OID,
                   DEFAULT_COLLATION_OID, COERCE_EXPLICIT_CALL));
}

void ResolveComparison(Oid function, List* arguments, const Scope* scope) {
  if (function != F_TEXTEQ && function != F_TEXTNE) {
    return;
  }
  for (const int side : {0, 1}) {
    ListCell* other = list_nth_cell(arguments, 1 - side);
    auto* value = static_cast<Node*>(lfirst(other));
    if (!IsNodeId(static_cast<Node*>(list_nth(arguments, side)), scope)) {
      continue;
    }
    if (const Oid type = exprType(value); type == TEXTOID) {
      lfirst(other) = ResolveValue(value);
    } else if (type == TEXTARRAYOID) {
      lfirst(other) = ResolveArray(value);
    }
  }
}

bool ResolveIn(Node* node, void* context) {
  if (node == nullptr) {
    return false;
  }
  auto* walker = compat::Walker(ResolveIn);
  const auto* scope = static_cast<const Scope*>(context);
  if (IsA(node, Query)) {
    Scope inner{castNode(Query, node), scope};
    return query_tree_walker(castNode(Query, node), walker, &inner, 0);
  }
  if (IsA(node, OpExpr) || IsA(node, DistinctExpr)) {
    const auto* comparison = reinterpret_cast<OpExpr*>(node);
    ResolveComparison(comparison->opfuncid, comparison->args, scope);
  } else if (IsA(node, ScalarArrayOpExpr)) {
    const auto* comparison = castNode(ScalarArrayOpExpr, node);
    ResolveComparison(comparison->opfuncid, comparison->args, scope);
  }
  return expression_tree_walker(node, walker, context);
}

// Most statements name tables only, and pay for nothing more than this.
bool MayReadView(const Query& query) {
  for (int i = 0; i < list_length(query.rtable); ++i) {
    if (list_nth_node(RangeTblEntry, query.rtable, i)->rtekind == RTE_SUBQUERY) {
      return true;
    }
  }
  return query.hasSubLinks || query.cteList != NIL;
}

}  // namespace

void Resolve(Query* query) {
  if (MayReadView(*query)) {
    ResolveIn(reinterpret_cast<Node*>(query), nullptr);
  }
}

}  // namespace pgquorum::member::leader_alias
