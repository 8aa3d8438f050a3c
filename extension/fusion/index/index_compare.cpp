// Comparisons of rows as conditions of an index: (a, b) > (1, 2).
//
// PostgreSQL takes them for btrees alone, which it tells by the number of the access method: when
// it plans, in its description of the index, and when a plan begins, in the relation cache.
#include "extension/fusion/index/index_am.h"
#include "extension/fusion/engine/statements.h"

extern "C" {
#include "access/parallel.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "storage/lmgr.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::fusion::server {
namespace {

// A plan of this process may have such a condition.
bool g_planned = false;

bool FindComparison(Node* node, void* context) {
  if (node == nullptr || IsA(node, RowCompareExpr)) {
    return node != nullptr;
  }
  return expression_tree_walker(node, compat::Walker(FindComparison), context);
}

void Show(List* conditions, Oid index) {
  ListCell* cell;
  foreach (cell, conditions) {
    if (IsA(lfirst(cell), RowCompareExpr)) {
      // What this process locks already makes nobody read the entry anew.
      LockRelationOid(index, AccessShareLock);
      ShowIndexAsBtree(index);
      return;
    }
  }
}

void ShowBelow(Plan* plan);

void ShowAll(List* plans) {
  ListCell* cell;
  foreach (cell, plans) {
    ShowBelow(static_cast<Plan*>(lfirst(cell)));
  }
}

void ShowBelow(Plan* plan) {
  if (plan == nullptr) {
    return;
  }
  check_stack_depth();
  switch (nodeTag(plan)) {
    case T_IndexScan: {
      auto* scan = reinterpret_cast<::IndexScan*>(plan);  // the engine has a class of that name
      Show(scan->indexqual, scan->indexid);
      break;
    }
    case T_IndexOnlyScan:
      Show(castNode(IndexOnlyScan, plan)->indexqual, castNode(IndexOnlyScan, plan)->indexid);
      break;
    case T_BitmapIndexScan:
      Show(castNode(BitmapIndexScan, plan)->indexqual, castNode(BitmapIndexScan, plan)->indexid);
      break;
    case T_Append:
      ShowAll(castNode(Append, plan)->appendplans);
      break;
    case T_MergeAppend:
      ShowAll(castNode(MergeAppend, plan)->mergeplans);
      break;
    case T_BitmapAnd:
      ShowAll(castNode(BitmapAnd, plan)->bitmapplans);
      break;
    case T_BitmapOr:
      ShowAll(castNode(BitmapOr, plan)->bitmapplans);
      break;
    case T_SubqueryScan:
      ShowBelow(castNode(SubqueryScan, plan)->subplan);
      break;
    case T_CustomScan:
      ShowAll(castNode(CustomScan, plan)->custom_plans);
      break;
    default:
      break;
  }
  ShowBelow(outerPlan(plan));
  ShowBelow(innerPlan(plan));
}

}  // namespace

bool ComparesRows(const Query* query) {
  bool compares = FindComparison(reinterpret_cast<Node*>(query->jointree), nullptr);
  g_planned = g_planned || compares;
  return compares;
}

void ShowComparedIndexes(const PlannedStmt* statement) {
  if (g_planned || IsParallelWorker()) {
    ShowBelow(statement->planTree);
    ShowAll(statement->subplans);
  }
}

}  // namespace pgquorum::fusion::server
