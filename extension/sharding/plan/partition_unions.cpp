#include "extension/sharding/plan/partition_unions.h"

#include "extension/sharding/codec.h"
#include "extension/sharding/plan/deferred_errors.h"
#include "extension/sharding/plan/guards.h"
#include "extension/sharding/plan/locus.h"
#include "extension/sharding/plan/printing.h"
#include "extension/sharding/table/ddl.h"
#include "extension/sharding/table/pruning.h"
#include "extension/sharding/table/scan.h"

extern "C" {
#include "nodes/pathnodes.h"
#include "optimizer/optimizer.h"
#include "parser/parsetree.h"
}

namespace pgquorum::sharding {
namespace {

bool IsParentEntry(const RangeTblEntry* entry) {
  return entry->rtekind == RTE_RELATION && entry->relkind == RELKIND_PARTITIONED_TABLE;
}

// A group takes a name that begins with "i" for no chunk.
char* UnionName(int number) {
  return psprintf("inheritors%d", number);
}

// Those on the entry alone, as entry 1. A branch that no row takes must not be evaluated.
List* PruningConditions(const List* conditions, Oid parent, int index) {
  List* own = NIL;
  for (Node* condition : Each(conditions)) {
    const bool unfit = AnyInTree(condition, 0, [index](Node* node, int) {
      const auto* column = reinterpret_cast<Var*>(node);
      return IsA(node, SubLink) || IsA(node, CaseExpr) || IsA(node, CoalesceExpr) ||
             (IsA(node, Var) && (column->varno != index || column->varlevelsup != 0));
    });
    if (!unfit) {
      own = lappend(own, Substitute(condition, 0, [parent](Node* node, int) {
                      return IsA(node, Var)
                                 ? AsNode(KeyColumn(parent, castNode(Var, node)->varattno, 1))
                                 : nullptr;
                    }));
    }
  }
  return own;
}

// A row of the tree that fails `conditions` has no effect on the result.
void NameParentsIn(Query* level, Node* tree, List* conditions, List*& parents) {
  List* members = NIL;
  conditions = list_copy(conditions);
  FlattenInnerJoins(tree, members, conditions);
  for (Node* member : Each(members)) {
    if (const auto* join = reinterpret_cast<JoinExpr*>(member); IsA(member, JoinExpr)) {
      const bool full = join->jointype == JOIN_FULL;
      const bool swapped = join->jointype == JOIN_RIGHT;
      NameParentsIn(level, swapped ? join->rarg : join->larg, full ? NIL : conditions, parents);
      NameParentsIn(level, swapped ? join->larg : join->rarg, full ? NIL : Conjuncts(join->quals),
                    parents);
      continue;
    }
    const int index = castNode(RangeTblRef, member)->rtindex;
    if (RangeTblEntry* entry = rt_fetch(index, level->rtable); IsParentEntry(entry)) {
      parents = lappend(parents, list_make2(list_make1_oid(entry->relid),
                                            PruningConditions(conditions, entry->relid, index)));
      NameEntry(entry, UnionName(list_length(parents)), ColumnNames(entry->relid));
    }
  }
}

// With the values of parameters and stable functions, which hold for this execution. None if a
// value fails: the scan raises that error if it needs the value.
List* WithValues(List* conditions, ParamListInfo parameters) {
  PlannerInfo* root = makeNode(PlannerInfo);
  root->glob = makeNode(PlannerGlobal);
  root->glob->boundParams = parameters;
  Node* folded = nullptr;
  const auto fold = [&] {
    folded = estimate_expression_value(root, AsNode(make_ands_explicit(Copy(conditions))));
  };
  if (CanFail(conditions)) {
    EvaluateAhead(fold);
  } else {
    fold();
  }
  return make_ands_implicit(AsExpr(folded));
}

void AppendUnion(StringInfo text, Relation parent, const List* leaves) {
  const List* numbers = LiveColumns(parent->rd_att);
  const char* columns = ColumnList(parent->rd_att, numbers);
  appendStringInfo(text, " (%s) AS (", columns);
  for (int i = 0; i < list_length(leaves); ++i) {
    Relation leaf = table_open(list_nth_oid(leaves, i), NoLock);
    appendStringInfo(text, "%sSELECT %s FROM %s", i == 0 ? "" : " UNION ALL ", columns,
                     TableToScan(leaf).ChunkName());
    table_close(leaf, NoLock);
  }
  const List* types = leaves == NIL ? ColumnTypes(parent->rd_att, numbers) : NIL;
  for (int i = 0; i < list_length(types); ++i) {
    appendStringInfo(text, "%s NULL::%s", i == 0 ? "SELECT" : ",",
                     format_type_with_typemod(StorageType(list_nth_oid(types, i)), -1));
  }
  appendStringInfoString(text, leaves == NIL ? " WHERE false) " : ") ");
}

}  // namespace

List* NameParents(Query* fragment) {
  List* parents = NIL;
  AnyInTree(fragment, -1, [&](Node* node, int) {
    if (auto* level = reinterpret_cast<Query*>(node); IsA(node, Query)) {
      NameParentsIn(level, AsNode(level->jointree), NIL, parents);
    }
    return false;
  });
  return parents;
}

char* PartitionUnions(const List* parents, ParamListInfo parameters) {
  StringInfo text = makeStringInfo();
  for (int i = 0; i < list_length(parents); ++i) {
    const List* pair = list_nth_node(List, parents, i);
    Relation parent = table_open(linitial_oid(static_cast<List*>(linitial(pair))), NoLock);
    List* conditions = WithValues(static_cast<List*>(lsecond(pair)), parameters);
    appendStringInfo(text, "%s %s", i == 0 ? "WITH" : ",", UnionName(i + 1));
    AppendUnion(text, parent, PrunedPartitions(parent, conditions, AccessShareLock));
    table_close(parent, NoLock);
  }
  return text->data;
}

}  // namespace pgquorum::sharding
