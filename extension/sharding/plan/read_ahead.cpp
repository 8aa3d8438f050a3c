#include "extension/sharding/plan/read_ahead.h"

#include "extension/sharding/plan/lock_node.h"
#include "extension/sharding/plan/lookup_node.h"
#include "extension/sharding/plan/scan_node.h"
#include "extension/sharding/plan/upsert_node.h"
#include "extension/sharding/plan/user_code.h"
#include "extension/sharding/table/pruning.h"

extern "C" {
#include "parser/parsetree.h"
}

namespace pgquorum::sharding {
namespace {

void InsertBelow(Plan* parent, const CustomScanMethods* methods, const ReadAheadSpec& spec) {
  Plan* source = outerPlan(parent);
  CustomScan* node = makeNode(CustomScan);
  node->methods = methods;
  node->custom_private = list_make3_int(spec.in_step, spec.ordered, spec.shares_table);
  Plan& plan = node->scan.plan;
  plan.startup_cost = source->startup_cost;
  plan.total_cost = source->total_cost;
  plan.plan_rows = source->plan_rows;
  plan.plan_width = source->plan_width;
  plan.extParam = bms_copy(source->extParam);
  plan.allParam = bms_copy(source->allParam);
  plan.lefttree = source;
  for (TargetEntry* target : Each<TargetEntry>(source->targetlist)) {
    TargetEntry* passed = flatCopyTargetEntry(target);
    if (!IsA(target->expr, Const)) {  // a dropped column needs one
      passed->expr = AsExpr(makeVarFromTargetEntry(OUTER_VAR, target));
    }
    plan.targetlist = lappend(plan.targetlist, passed);
  }
  outerPlan(parent) = &plan;
}

// Whether a node reads all rows of its outer side, given whether all its own are read.
bool DrainsOuterSide(Plan* plan, bool drained) {
  switch (nodeTag(plan)) {
    case T_ModifyTable:
    case T_Sort:
    case T_Hash:
      return true;
    case T_Agg:
      return drained || castNode(Agg, plan)->aggstrategy != AGG_SORTED;
    case T_LockRows:
    case T_NestLoop:
    case T_Result:
    case T_Unique:
      return drained;
    default:
      return false;
  }
}

class ReadAheadPlanner {
 public:
  ReadAheadPlanner(PlannedStmt* statement, const ReadAheadSpec& spec)
      : statement_(statement),
        trees_(lcons(statement->planTree, list_copy(statement->subplans))),
        spec_(spec) {}

  void Run() {
    for (Plan* tree : Each<Plan>(trees_)) {
      Visit(tree, tree == statement_->planTree);
    }
  }

 private:
  const RangeTblEntry* Entry(Index index) const {
    return rt_fetch(static_cast<int>(index), statement_->rtable);
  }

  Oid RootOf(const ModifyTable* change) const {
    return PartitionRootOf(Entry(change->nominalRelation)->relid);
  }

  // Only an upsert can meet the rows that another part inserts.
  bool SharesTable(const ModifyTable* change) const {
    bool shares = false;
    for (const ModifyTable* other : Each<ModifyTable>(trees_)) {
      shares = shares || (other != nullptr && other != change && IsA(other, ModifyTable) &&
                          (change->operation == CMD_INSERT || other->operation != CMD_INSERT ||
                           other->onConflictAction == ONCONFLICT_UPDATE) &&
                          RootOf(other) == RootOf(change));
    }
    return shares;
  }

  void VisitChange(ModifyTable* change) {
    Plan* source = outerPlan(change);
    ReadAheadSpec spec = spec_;
    spec.shares_table = SharesTable(change);
    spec.in_step =
        spec.in_step || spec.shares_table || (IsA(source, Result) && outerPlan(source) == nullptr);
    if (change->onConflictAction != ONCONFLICT_NONE) {
      // These would draw from a sequence out of turn.
      spec.in_step =
          spec.in_step || DrawsValues(list_make3(change->onConflictSet, change->onConflictWhere,
                                                 change->returningLists));
      if (ExecCleanTargetListLength(source->targetlist) == list_length(source->targetlist)) {
        InsertBelow(&change->plan, UpsertNodeMethods(), spec);
      }
    } else if (change->operation != CMD_INSERT && !spec.in_step &&
               (!IsLockingScan(source) || AsksForOrigins(change))) {
      InsertBelow(&change->plan, LockNodeMethods(), spec);
    }
  }

  // A foreign key does for each updated row, and a scan does not tell.
  bool AsksForOrigins(const ModifyTable* change) const {
    Relation table = table_open(Entry(change->nominalRelation)->relid, NoLock);
    const bool asks = change->operation == CMD_UPDATE && outerPlan(change)->plan_rows > 1 &&
                      RelationGetFKeyList(table) != NIL;
    table_close(table, NoLock);
    return asks;
  }

  void VisitLocks(LockRows* locks) {
    Plan* source = outerPlan(locks);
    bool remote = false;
    for (const PlanRowMark* mark : Each<PlanRowMark>(locks->rowMarks)) {
      remote = remote ||
               (RowMarkRequiresRowShareLock(mark->markType) && FindTable(Entry(mark->rti)->relid));
    }
    if (remote && !spec_.in_step &&
        !IsLockingScan(IsA(source, Sort) ? outerPlan(source) : source)) {
      InsertBelow(&locks->plan, LockNodeMethods(), spec_);
    }
  }

  void Visit(Plan* plan, bool drained) {
    if (plan == nullptr) {
      return;
    }
    check_stack_depth();
    Visit(outerPlan(plan), DrainsOuterSide(plan, drained));
    Visit(innerPlan(plan), false);
    if (IsA(plan, SubqueryScan)) {
      Visit(castNode(SubqueryScan, plan)->subplan, drained);
    } else if (IsA(plan, LockRows) && drained) {
      VisitLocks(castNode(LockRows, plan));
    } else if (IsA(plan, Limit) && IsA(outerPlan(plan), LockRows)) {
      VisitLocks(castNode(LockRows, outerPlan(plan)));  // the node obeys this limit
    } else if (IsA(plan, NestLoop) && drained && !spec_.in_step &&
               castNode(NestLoop, plan)->nestParams != NIL && CanLookUpAhead(innerPlan(plan))) {
      InsertBelow(plan, LookupNodeMethods(), spec_);
    } else if (IsA(plan, ModifyTable) &&
               DistributionOf(Entry(castNode(ModifyTable, plan)->nominalRelation))) {
      VisitChange(castNode(ModifyTable, plan));
    }
  }

  PlannedStmt* statement_;
  List* trees_;
  ReadAheadSpec spec_;
};

}  // namespace

PlannedStmt* PlanWithReadAhead(Query* query, const PlanRequest& request) {
  ReadAheadSpec spec;
  bool may_need = false;
  AnyInTree(query, -1, [&](Node* node, int) {
    if (const auto* level = reinterpret_cast<Query*>(node); IsA(node, Query)) {
      spec.ordered = spec.ordered || level->sortClause != NIL;
      may_need = may_need || list_length(level->rtable) > 1 || level->hasSubLinks ||
                 level->rowMarks != NIL || level->onConflict != nullptr ||
                 (level->commandType != CMD_SELECT && level->commandType != CMD_INSERT);
    }
    return false;
  });
  spec.in_step = may_need && MaySeeWrites(query);
  PlannedStmt* statement = request.Plan(query);
  if (may_need) {
    ReadAheadPlanner(statement, spec).Run();
  }
  return statement;
}

ReadAheadSpec SpecOf(const CustomScanState& node) {
  const List* flags = castNode(CustomScan, node.ss.ps.plan)->custom_private;
  return {linitial_int(flags) != 0, lsecond_int(flags) != 0, lthird_int(flags) != 0};
}

void RowsAhead::Clear() {
  MemoryContextReset(memory_);
  rows_ = NIL;
  taken_ = 0;
}

TupleTableSlot* RowsAhead::Read(PlanState* source) {
  if (drained_ || !HasRoomForRow(size(), memory_)) {
    return nullptr;
  }
  TupleTableSlot* row = ExecProcNode(source);
  drained_ = TupIsNull(row);
  if (drained_) {
    return nullptr;
  }
  row = CopyOfRow(row, memory_);
  InContext(memory_, [&] { rows_ = lappend(rows_, row); });
  return row;
}

void RowsAhead::Rescan(PlanState* source) {
  taken_ = size();
  drained_ = false;
  if (source->chgParam == nullptr) {
    ExecReScan(source);
  }
}

TupleTableSlot* CopyOfRow(TupleTableSlot* row, MemoryContext memory) {
  TupleTableSlot* copy = nullptr;
  InContext(memory,
            [&] { copy = MakeSingleTupleTableSlot(row->tts_tupleDescriptor, &TTSOpsVirtual); });
  ReleaseTupleDesc(row->tts_tupleDescriptor);
  return ExecCopySlot(copy, row);
}

bool HasRoomForRow(int rows, MemoryContext memory) {
  return rows < kReadAheadRows && MemoryContextMemAllocated(memory, false) < Size{8} * kBatchBytes;
}

}  // namespace pgquorum::sharding
