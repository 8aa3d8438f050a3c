#include "extension/sharding/plan/upsert_node.h"

#include "extension/sharding/table/rows.h"

extern "C" {
#include "executor/executor.h"
#include "nodes/extensible.h"
#include "optimizer/optimizer.h"
#include "catalog/pg_proc.h"
#include "utils/fmgroids.h"
}

#include <array>

namespace pgquorum::sharding {
namespace {

constexpr Size kUpsertRows = 256;

// Whether an update can change what a later row conflicts with.
bool UpdatesUniqueColumn(const ModifyTable* plan, const ResultRelInfo* target) {
  Bitmapset* unique = nullptr;
  for (int i = 0; i < target->ri_NumIndices; ++i) {
    if (const IndexInfo* index = target->ri_IndexRelationInfo[i]; index->ii_Unique) {
      pull_varattnos(AsNode(list_make2(index->ii_Expressions, index->ii_Predicate)), 1, &unique);
      for (int key = 0; key < index->ii_NumIndexKeyAttrs; ++key) {
        unique = bms_add_member(
            unique, index->ii_IndexAttrNumbers[key] - FirstLowInvalidHeapAttributeNumber);
      }
    }
  }
  bool updates = false;
  for (int i = 0; i < list_length(plan->onConflictCols); ++i) {
    const int column = list_nth_int(plan->onConflictCols, i);
    updates = updates || bms_is_member(column - FirstLowInvalidHeapAttributeNumber, unique);
  }
  return updates;
}

class UpsertNode {
 public:
  static UpsertNode& Of(void* node) { return *static_cast<UpsertNode*>(node); }
  static Node* Create(CustomScan* node);

  void Enable(ModifyTableState* insert) {
    ResultRelInfo* target = insert->resultRelInfo;
    const TriggerDesc* triggers = target->ri_TrigDesc;
    TupleDesc columns = target->ri_RelationDesc->rd_att;
    // The rows must be final as they come. Without an index, the executor ignores ON CONFLICT.
    if (target_ != nullptr || target->ri_NumIndices == 0 ||
        (triggers != nullptr && triggers->trig_insert_before_row) ||
        (columns->constr != nullptr && columns->constr->has_generated_stored) ||
        ExecGetResultType(outerPlanState(&state_))->natts != columns->natts) {
      return;
    }
    const auto* plan = castNode(ModifyTable, insert->ps.plan);
    const bool updates = plan->onConflictAction == ONCONFLICT_UPDATE;
    const bool in_step =
        boolVal(linitial(castNode(CustomScan, state_.ss.ps.plan)->custom_private)) ||
        (updates && triggers != nullptr && triggers->trig_update_before_row) ||
        UpdatesUniqueColumn(plan, target);
    target_ = target;
    lock_ = updates ? ExecUpdateLockMode(executor(), target) : kNoRowLock;
    capacity_ = in_step ? 1 : kUpsertRows;
    row_memory_ = NewContext(executor()->es_query_cxt);
  }

  TupleTableSlot* Next() {
    if (target_ == nullptr) {
      return ExecProcNode(outerPlanState(&state_));
    }
    if (next_ == count_) {
      ReadAhead();
    }
    if (next_ == count_) {
      return nullptr;
    }
    if (next_ == sent_) {
      sent_ += UpsertAhead(target_, executor()->es_output_cid, lock_,
                           std::span(rows_).subspan(next_, count_ - next_));
    }
    ExpectUpsert(rows_[next_]);
    return rows_[next_++].row;
  }

 private:
  EState* executor() const { return state_.ss.ps.state; }

  void ReadAhead() {
    MemoryContextReset(row_memory_);
    for (next_ = sent_ = count_ = 0;
         !drained_ && count_ < capacity_ &&
         MemoryContextMemAllocated(row_memory_, false) < Size{4} * kBatchBytes;) {
      TupleTableSlot* source = ExecProcNode(outerPlanState(&state_));
      drained_ = TupIsNull(source);
      if (!drained_) {
        rows_[count_++] = {CheckedCopy(source)};
      }
    }
  }

  // A row that the user may not insert must not meet the unique indexes.
  TupleTableSlot* CheckedCopy(TupleTableSlot* source) {
    TupleTableSlot* row = nullptr;
    InContext(row_memory_, [&] {
      row = MakeSingleTupleTableSlot(ExecGetResultType(&state_.ss.ps), &TTSOpsVirtual);
    });
    ExecCopySlot(row, source);
    row->tts_tableOid = target_->ri_RelationDesc->rd_id;
    ExecWithCheckOptions(WCO_RLS_INSERT_CHECK, target_, row, executor());
    if (target_->ri_RelationDesc->rd_att->constr != nullptr) {
      ExecConstraints(target_, row, executor());
    }
    return row;
  }

  CustomScanState state_ = {};
  ResultRelInfo* target_ = nullptr;
  int lock_ = kNoRowLock;
  MemoryContext row_memory_ = nullptr;
  std::array<UpsertedRow, kUpsertRows> rows_ = {};
  // next_ <= sent_ <= count_ <= capacity_
  Size next_ = 0;
  Size sent_ = 0;
  Size count_ = 0;
  Size capacity_ = 0;
  bool drained_ = false;
};

constexpr CustomScanMethods kUpsertPlanMethods = {"Distributed Upsert", UpsertNode::Create};

constexpr CustomExecMethods kUpsertExecMethods = [] {
  CustomExecMethods methods = {};
  methods.CustomName = kUpsertPlanMethods.CustomName;
  methods.BeginCustomScan = [](CustomScanState* node, EState* executor, int flags) {
    outerPlanState(node) = ExecInitNode(outerPlan(node->ss.ps.plan), executor, flags);
    node->ss.ps.resultopsfixed = false;
  };
  methods.ExecCustomScan = [](CustomScanState* node) { return UpsertNode::Of(node).Next(); };
  methods.EndCustomScan = [](CustomScanState* node) { ExecEndNode(outerPlanState(node)); };
  methods.ReScanCustomScan = [](CustomScanState*) { elog(ERROR, "an INSERT runs only once"); };
  return methods;
}();

Node* UpsertNode::Create(CustomScan* /*node*/) {
  auto* node = New<UpsertNode>();
  NodeSetTag(node, T_CustomScanState);
  node->state_.methods = &kUpsertExecMethods;
  return AsNode(node);
}

// A volatile function sees the rows that the statement has written so far.
bool MayReadTables(Node* node, int /*depth*/) {
  return check_functions_in_node(
      node,
      [](Oid function, void*) {
        return func_volatile(function) == PROVOLATILE_VOLATILE && function != F_NEXTVAL &&
               function != F_GEN_RANDOM_UUID && function != F_CLOCK_TIMESTAMP;
      },
      nullptr);
}

}  // namespace

PlannedStmt* PlanUpsert(Query* query, const PlanRequest& request) {
  if (query->hasModifyingCTE || contain_volatile_functions(AsNode(query->withCheckOptions))) {
    return request.Plan(query);
  }
  const bool in_step =
      AnyInTree(query, -1, MayReadTables) ||
      contain_volatile_functions(AsNode(list_make2(query->onConflict, query->returningList)));
  PlannedStmt* statement = request.Plan(query);
  if (!IsA(statement->planTree, ModifyTable)) {
    return statement;
  }
  Plan* source = outerPlan(statement->planTree);
  CustomScan* node = makeNode(CustomScan);
  node->methods = &kUpsertPlanMethods;
  node->custom_private = list_make1(makeBoolean(in_step));
  Plan& plan = node->scan.plan;
  plan.startup_cost = source->startup_cost;
  plan.total_cost = source->total_cost;
  plan.plan_rows = source->plan_rows;
  plan.plan_width = source->plan_width;
  plan.lefttree = source;
  for (TargetEntry* target : Each<TargetEntry>(source->targetlist)) {
    TargetEntry* passed = flatCopyTargetEntry(target);
    if (!IsA(target->expr, Const)) {  // a dropped column needs one
      passed->expr = AsExpr(makeVarFromTargetEntry(OUTER_VAR, target));
    }
    plan.targetlist = lappend(plan.targetlist, passed);
  }
  outerPlan(statement->planTree) = &plan;
  return statement;
}

void EnableUpsertBatches(PlanState* top) {
  PlanState* source = IsA(top, ModifyTableState) ? outerPlanState(top) : nullptr;
  if (source != nullptr && IsA(source, CustomScanState) &&
      castNode(CustomScanState, source)->methods == &kUpsertExecMethods) {
    InContext(top->state->es_query_cxt,
              [&] { UpsertNode::Of(source).Enable(castNode(ModifyTableState, top)); });
  }
}

}  // namespace pgquorum::sharding
