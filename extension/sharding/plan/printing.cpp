#include "extension/sharding/plan/printing.h"

#include "extension/sharding/catalog.h"
#include "extension/sharding/plan/extension_calls.h"
#include "extension/sharding/plan/locus.h"
#include "extension/sharding/plan/parameters.h"
#include "extension/sharding/plan/surplus_rows.h"
#include "extension/sharding/plan/using_joins.h"
#include "extension/sharding/session/fragment.h"

extern "C" {
#include "parser/parsetree.h"
#include "utils/ruleutils.h"
}

namespace pgquorum::sharding {
namespace {

bool PassesNullOn(Node* node) {
  if (IsA(node, OpExpr) || IsA(node, FuncExpr) || IsA(node, ScalarArrayOpExpr)) {
    return !check_functions_in_node(
        node, [](Oid function, void*) { return !func_strict(function); }, nullptr);
  }
  return IsA(node, Param) || IsA(node, List) || IsA(node, BoolExpr) || IsA(node, RelabelType) ||
         IsA(node, CoerceViaIO);
}

// The numbers of those that feed an expression that can fail: with an outer row's value, or with
// something that is made of a guarded value's null.
Bitmapset* ParametersToHide(Node* tree, const Shipment& shipment) {
  tree = Copy(tree);
  AnyInTree(tree, 0, [&](Node* node, int) {
    if (IsParameter(node, PARAM_EXTERN) &&
        DependsOnRow(list_nth(shipment.parameters, castNode(Param, node)->paramid - 1))) {
      castNode(Param, node)->paramkind = PARAM_EXEC;
    }
    return false;
  });
  Bitmapset* numbers = nullptr;
  const auto collect_guarded = [&](Node* node, int) {
    if (IsParameter(node, PARAM_EXTERN) &&
        bms_is_member(castNode(Param, node)->paramid, shipment.guarded)) {
      numbers = bms_add_member(numbers, castNode(Param, node)->paramid);
    }
    return false;
  };
  const auto collect = [&](Node* node, int) {
    if (IsParameter(node, PARAM_EXEC)) {
      numbers = bms_add_member(numbers, castNode(Param, node)->paramid);
    } else if (shipment.guarded != nullptr && !PassesNullOn(node)) {
      AnyInTree(node, 0, collect_guarded);
    }
    return false;
  };
  AnyInTree(tree, -1, [&](Node* node, int depth) {
    const bool needs_rows =
        IsA(node, Query) || IsA(node, SubLink) || IsA(node, Aggref) || IsA(node, WindowFunc);
    // The planner may put a subquery's output into any expression.
    if ((IsA(node, TargetEntry) && depth > 0) || (!needs_rows && NodeMayRaise(node, depth))) {
      AnyInTree(node, 0, collect);
    }
    return false;
  });
  return numbers;
}

// A group's planner evaluates what it can from the parameters, even if no row would reach it.
// Subqueries prevent that. COALESCE keeps ANY (…) from taking the subquery for its own.
char* HideValues(char* text, Node* tree, const Shipment& shipment) {
  const bool may_hide = shipment.guarded != nullptr || DependsOnRow(shipment.parameters);
  const Bitmapset* hidden = may_hide ? ParametersToHide(tree, shipment) : nullptr;
  for (int number = bms_next_member(hidden, -1); number >= 0;
       number = bms_next_member(hidden, number)) {
    text = ReplaceParameter(text, number, psprintf("(COALESCE((SELECT $%d)))", number));
  }
  return text;
}

// With `qualify`, or for an extension's sake, all names outside pg_catalog get their schemas.
template <typename Print>
char* PrintForGroup(Node* tree, const Shipment& shipment, bool qualify, Print print) {
  const bool extended = AnyInTree(tree, 0, UsesExtension);
  const int level = NewGUCNestLevel();
  if (qualify || extended) {
    set_config_option("search_path", "pg_catalog, pg_temp", PGC_USERSET, PGC_S_SESSION,
                      GUC_ACTION_SAVE, true, 0, false);
  }
  char* text = print(extended ? DecodeOperands(tree) : tree);
  AtEOXact_GUC(true, level);
  return HideValues(text, tree, shipment);
}

}  // namespace

List* ColumnNames(Oid relation) {
  Relation table = table_open(relation, NoLock);
  List* names = NIL;
  for (int i = 0; i < table->rd_att->natts; ++i) {
    const FormData_pg_attribute* column = TupleDescAttr(table->rd_att, i);
    names =
        lappend(names, makeString(pstrdup(column->attisdropped ? "" : NameStr(column->attname))));
  }
  table_close(table, NoLock);
  return names;
}

void NameEntry(RangeTblEntry* entry, char* name, List* columns) {
  RangeTblEntry* named = makeNode(RangeTblEntry);
  named->rtekind = RTE_CTE;
  named->ctename = name;
  named->eref = makeAlias(entry->eref->aliasname, columns);
  named->inFromCl = true;
  *entry = *named;
}

char* PrintQuery(Query* query, Shipment& shipment) {
  query = castNode(Query, Parameterize(query, shipment));
  RangeTblEntry* target =
      query->resultRelation == 0 ? nullptr : rt_fetch(query->resultRelation, query->rtable);
  bool ordinary = target == nullptr;
  ForEachRangeEntry(query, [&](RangeTblEntry* entry) {
    entry->inFromCl = true;  // or the printer would skip the tables of rules
    if (entry->rtekind == RTE_SUBQUERY) {
      entry->alias = entry->eref;  // a view has none
    } else if (const std::optional<Table> table = FindTable(entry->relid);
               table && entry != target) {
      NameEntry(entry, table->ChunkName(), ColumnNames(entry->relid));
      ordinary = false;
    }
  });
  AnyInTree(query, -1, [](Node* node, int) {
    if (IsA(node, Query)) {
      SpellOutJoins(castNode(Query, node));
    }
    return false;
  });
  const auto print = [&] {
    return PrintForGroup(AsNode(query), shipment, ordinary,
                         [](Node* tree) { return pg_get_querydef(castNode(Query, tree), false); });
  };
  if (target != nullptr) {
    // The printer needs the real table here, so its name is cut out afterwards.
    target->alias = makeAlias("pgquorum target", NIL);
    target->inFromCl = false;
    target->inh = true;
    const char* verb = query->commandType == CMD_UPDATE ? "UPDATE " : "DELETE FROM ";
    const char* text = strstr(print(), verb) + strlen(verb);
    for (bool quoted = false; quoted || *text != ' '; ++text) {
      quoted = quoted != (*text == '"');
    }
    return psprintf("%s%s%s", verb, FindTable(target->relid)->ChunkName(), text);
  }
  query->isReturn = false;  // of the body of an SQL function
  // The printer qualifies columns only if there are several entries. In ORDER BY and DISTINCT ON, a
  // bare name would mean an output of that name.
  RangeTblEntry* unused = makeNode(RangeTblEntry);
  unused->rtekind = RTE_RESULT;
  unused->eref = makeAlias("unused", NIL);
  query->rtable = lappend(list_copy(query->rtable), unused);
  return print();
}

char* PrintExpression(void* expression, Oid relation, Shipment& shipment) {
  Node* own = Substitute(Parameterize(expression, shipment), 0, [relation](Node* node, int) {
    return IsA(node, Var) ? AsNode(KeyColumn(relation, castNode(Var, node)->varattno, 1)) : nullptr;
  });
  return PrintForGroup(own, shipment, false, [relation](Node* tree) {
    return deparse_expression(tree, deparse_context_for("t", relation), false, false);
  });
}

}  // namespace pgquorum::sharding
