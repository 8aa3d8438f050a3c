#include "extension/sharding/plan/using_joins.h"

#include "extension/sharding/plan/extension_calls.h"
#include "extension/sharding/plan/locus.h"

extern "C" {
#include "parser/parsetree.h"
}

namespace pgquorum::sharding {
namespace {

bool OutgrowsUsing(Node* node, int depth) {
  const auto* join = reinterpret_cast<JoinExpr*>(node);
  return depth == 0 && IsA(node, JoinExpr) && join->usingClause != NIL &&
         (list_length(Conjuncts(join->quals)) != list_length(join->usingClause) ||
          AnyInTree(join->quals, 0, UsesExtension));
}

// Gives each join all columns of both sides. Returns the names of the tree's columns.
const List* UnmergeColumns(Query* query, Node* tree) {
  if (IsA(tree, RangeTblRef)) {
    return rt_fetch(castNode(RangeTblRef, tree)->rtindex, query->rtable)->eref->colnames;
  }
  JoinExpr* join = castNode(JoinExpr, tree);
  RangeTblEntry* entry = rt_fetch(join->rtindex, query->rtable);
  join->isNatural = false;
  join->join_using_alias = entry->join_using_alias = nullptr;
  join->usingClause = entry->joinaliasvars = entry->joinleftcols = entry->joinrightcols = NIL;
  entry->joinmergedcols = 0;
  entry->eref = makeAlias(entry->eref->aliasname, NIL);
  for (const auto& [side, numbers] : {std::pair(join->larg, &entry->joinleftcols),
                                      std::pair(join->rarg, &entry->joinrightcols)}) {
    const List* names = UnmergeColumns(query, side);
    for (int i = 0; i < list_length(names); ++i) {
      if (strVal(list_nth(names, i))[0] != '\0') {
        *numbers = lappend_int(*numbers, i + 1);
        entry->eref->colnames = lappend(entry->eref->colnames, list_nth(names, i));
        entry->joinaliasvars = lappend(entry->joinaliasvars, makeBoolConst(false, true));
      }
    }
  }
  return entry->eref->colnames;
}

}  // namespace

bool JoinsArePrintable(Query* query) {
  return !AnyInTree(query->jointree, 0, OutgrowsUsing) ||
         !AnyInTree(query, -1, [query](Node* node, int depth) {
           const auto* column = reinterpret_cast<Var*>(node);
           return IsA(node, JoinExpr)
                      ? castNode(JoinExpr, node)->alias != nullptr
                      : IsA(node, Var) && static_cast<int>(column->varlevelsup) == depth &&
                            rt_fetch(column->varno, query->rtable)->rtekind == RTE_JOIN;
         });
}

void SpellOutJoins(Query* query) {
  if (!AnyInTree(query->jointree, 0, OutgrowsUsing)) {
    return;
  }
  for (Node* member : Each(query->jointree->fromlist)) {
    UnmergeColumns(query, member);
  }
  AnyInTree(query, -1, [](Node* node, int depth) {
    if (IsA(node, Var) && static_cast<int>(castNode(Var, node)->varlevelsup) == depth) {
      castNode(Var, node)->varnosyn = 0;
    }
    return false;
  });
}

}  // namespace pgquorum::sharding
