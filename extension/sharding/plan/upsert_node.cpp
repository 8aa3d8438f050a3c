#include "extension/sharding/plan/upsert_node.h"

#include "extension/sharding/plan/user_code.h"
#include "extension/sharding/table/indexes.h"
#include "extension/sharding/table/rows.h"
#include "pgcommon/compat_modify.h"

extern "C" {
#include "catalog/pg_trigger.h"
#include "commands/trigger.h"
#include "executor/execPartition.h"
#include "executor/nodeModifyTable.h"
#include "optimizer/optimizer.h"
}

namespace pgquorum::sharding {
namespace {

// The names of the columns that decide what a row conflicts with. For a generated one, all do.
List* UniqueColumns(const ResultRelInfo* target) {
  const auto bit = [](int column) { return column - FirstLowInvalidHeapAttributeNumber; };
  Bitmapset* unique = nullptr;
  for (int i = 0; i < target->ri_NumIndices; ++i) {
    if (const IndexInfo* index = target->ri_IndexRelationInfo[i]; index->ii_Unique) {
      pull_varattnos(AsNode(list_make2(index->ii_Expressions, index->ii_Predicate)), 1, &unique);
      for (int key = 0; key < index->ii_NumIndexKeyAttrs; ++key) {
        unique = bms_add_member(unique, bit(index->ii_IndexAttrNumbers[key]));
      }
    }
  }
  List* all = NIL;
  List* names = NIL;
  bool generated = false;
  for (int i = 0; i < target->ri_RelationDesc->rd_att->natts; ++i) {
    FormData_pg_attribute* column = TupleDescAttr(target->ri_RelationDesc->rd_att, i);
    all = lappend(all, makeString(pstrdup(NameStr(column->attname))));
    if (bms_is_member(bit(i + 1), unique)) {
      names = lappend(names, llast(all));
      generated = generated || column->attgenerated != '\0';
    }
  }
  return generated ? all : names;
}

// Whether what happens to a row can depend on the rows before it, other than by a conflict.
bool RowsInteract(const ModifyTableState* insert, const ResultRelInfo* target) {
  const auto* plan = castNode(ModifyTable, insert->ps.plan);
  const List* unique = UniqueColumns(target);
  bool interact = false;
  for (int i = 0; i < list_length(plan->onConflictCols); ++i) {
    FormData_pg_attribute* column = TupleDescAttr(insert->resultRelInfo->ri_RelationDesc->rd_att,
                                                  list_nth_int(plan->onConflictCols, i) - 1);
    interact = interact || list_member(unique, makeString(NameStr(column->attname)));
  }
  for (int i = 0; target->ri_TrigDesc != nullptr && i < target->ri_TrigDesc->numtriggers; ++i) {
    const Trigger& trigger = target->ri_TrigDesc->triggers[i];
    const bool on_update =
        TRIGGER_FOR_UPDATE(trigger.tgtype) && plan->onConflictAction == ONCONFLICT_UPDATE;
    if (TRIGGER_FOR_ROW(trigger.tgtype) && (on_update || TRIGGER_FOR_INSERT(trigger.tgtype))) {
      interact = interact ||
                 (TRIGGER_FOR_BEFORE(trigger.tgtype)
                      ? !OnlyComputes(trigger, on_update ? unique : NIL)
                      : trigger.tgqual != nullptr && MaySeeWrites(stringToNode(trigger.tgqual)));
    }
  }
  const TupleConstr* constraints = target->ri_RelationDesc->rd_att->constr;
  for (int i = 0; constraints != nullptr && i < constraints->num_check; ++i) {
    interact = interact || MaySeeWrites(stringToNode(constraints->check[i].ccbin));
  }
  return interact;
}

class UpsertNode {
 public:
  void Attach(ModifyTableState* insert) { insert_ = insert; }
  void EnableBatches() { batches_ = batches_ || (rows_ == nullptr && !SpecOf(state_).in_step); }

  TupleTableSlot* Next() {
    if (insert_ == nullptr) {
      return ExecProcNode(outerPlanState(&state_));
    }
    for (;;) {
      if (next_ == count_) {
        ReadAhead();
      }
      if (next_ == count_) {
        return nullptr;
      }
      UpsertedRow& row = rows_[next_];
      if (next_ == sent_) {
        sent_ += Send({&row, count_ - next_});
      } else if (row.outcome == UpsertedRow::Outcome::kUnknown) {
        Send({&row, 1});
      }
      ++next_;
      if (HandOver(row)) {
        const TupleConversionMap* map = ExecGetChildToRootMap(row.target);
        return map == nullptr
                   ? row.row
                   : execute_attr_map_slot(map->attrMap, row.row, state_.ss.ps.ps_ResultTupleSlot);
      }
    }
  }

  static void Rescan() { elog(ERROR, "an INSERT runs only once"); }

 private:
  // The table, or a partition.
  struct Target {
    ResultRelInfo* info;
    TupleTableSlot* slot;
    bool in_step;
    int lock;
  };

  EState* executor() const { return state_.ss.ps.state; }
  bool updates() const {
    return castNode(ModifyTable, insert_->ps.plan)->onConflictAction == ONCONFLICT_UPDATE;
  }

  Size Send(std::span<UpsertedRow> rows) const {
    return UpsertAhead(executor()->es_output_cid, SpecOf(state_).shares_table, rows);
  }

  // False if nothing is left to do. The executor may not know the index of such a conflict: the
  // groups have it earlier while it is built concurrently.
  bool HandOver(const UpsertedRow& row) {
    if (row.outcome == UpsertedRow::Outcome::kInserted) {
      ExpectInsert(row);
    } else if (updates()) {
      ReportConflict(row.kept);
    } else {
      InstrCountTuples2(&insert_->ps, 1);
      if (state_.ss.ps.instrument != nullptr) {
        InstrUpdateTupleCount(state_.ss.ps.instrument, 1);
      }
      return false;
    }
    return true;
  }

  void ReadAhead() {
    if (rows_ == nullptr) {
      rows_ = NewArray<UpsertedRow>(batches_ ? kReadAheadRows : 1);
      memory_ = NewContext(CurrentMemoryContext);
    }
    MemoryContextReset(memory_);
    next_ = sent_ = count_ = 0;
    while (!drained_ && HasRoomForRow(static_cast<int>(count_), memory_)) {
      ResetPerTupleExprContext(executor());
      source_ = source_ != nullptr ? source_ : ExecProcNode(outerPlanState(&state_));
      drained_ = TupIsNull(source_);
      const Target* target = drained_ ? nullptr : Route(source_);
      if (target == nullptr || (target->in_step && count_ > 0)) {
        return;
      }
      source_ = nullptr;
      if (Complete(target->info, target->slot)) {
        rows_[count_++] = {target->info, CopyOfRow(target->slot, memory_), target->lock};
        if (target->in_step) {
          return;
        }
      }
    }
  }

  Target* TargetOf(ResultRelInfo* info) {
    for (Target* target : Each<Target>(targets_)) {
      if (target->info == info) {
        return target;
      }
    }
    Relation table = info->ri_RelationDesc;
    PreparePartition(table);
    if (info->ri_TrigDesc != nullptr) {
      info->ri_TrigDesc->trig_insert_before_row = false;  // Complete() fires them
    }
    auto* target = New<Target>();
    *target = {info, ExecInitExtraTupleSlot(executor(), table->rd_att, &TTSOpsVirtual),
               !batches_ || RowsInteract(insert_, info),
               updates() ? ExecUpdateLockMode(executor(), info) : kNoRowLock};
    targets_ = lcons(target, targets_);
    return target;
  }

  // Puts the row into the target's slot.
  Target* Route(TupleTableSlot* source) {
    Target* root = TargetOf(insert_->resultRelInfo);
    ExecCopySlot(root->slot, source);
    if (insert_->mt_partition_tuple_routing == nullptr) {
      return root;
    }
    Target* leaf = TargetOf(ExecFindPartition(
        insert_, root->info, insert_->mt_partition_tuple_routing, root->slot, executor()));
    const TupleConversionMap* map = compat::RootToChildMap(leaf->info, executor());
    if (map == nullptr) {
      ExecCopySlot(leaf->slot, root->slot);
    } else {
      execute_attr_map_slot(map->attrMap, root->slot, leaf->slot);
    }
    return leaf;
  }

  // The executor's steps before a row meets the unique indexes. False if a trigger drops it.
  bool Complete(ResultRelInfo* target, TupleTableSlot* row) const {
    Relation table = target->ri_RelationDesc;
    if (target->ri_TrigDesc != nullptr && !ExecBRInsertTriggers(executor(), target, row)) {
      return false;
    }
    row->tts_tableOid = table->rd_id;
    if (table->rd_att->constr != nullptr && table->rd_att->constr->has_generated_stored) {
      ExecComputeStoredGenerated(target, executor(), row, CMD_INSERT);
    }
    ExecWithCheckOptions(WCO_RLS_INSERT_CHECK, target, row, executor());
    if (table->rd_att->constr != nullptr) {
      ExecConstraints(target, row, executor());
    }
    return !table->rd_rel->relispartition || ExecPartitionCheck(target, row, executor(), true);
  }

  CustomScanState state_ = {};
  ModifyTableState* insert_ = nullptr;
  List* targets_ = NIL;
  TupleTableSlot* source_ = nullptr;  // a row that has to wait for the next batch
  MemoryContext memory_ = nullptr;
  UpsertedRow* rows_ = nullptr;
  // next_ <= sent_ <= count_
  Size next_ = 0;
  Size sent_ = 0;
  Size count_ = 0;
  bool batches_ = false;
  bool drained_ = false;
};

constexpr char kUpsertName[] = "Distributed Upsert";
using UpsertMethods = ReadAheadMethods<UpsertNode, kUpsertName>;

}  // namespace

const CustomScanMethods* UpsertNodeMethods() {
  return &UpsertMethods::kPlan;
}

void AttachUpsertNode(ModifyTableState* parent) {
  const ResultRelInfo* target = parent->resultRelInfo;
  // Without an index, the executor ignores ON CONFLICT.
  if (UpsertNode* node = UpsertMethods::Below(&parent->ps);
      node != nullptr &&
      (target->ri_NumIndices > 0 || parent->mt_partition_tuple_routing != nullptr)) {
    node->Attach(parent);
  }
}

void EnableUpsertBatches(PlanState* parent) {
  if (UpsertNode* node = UpsertMethods::Below(parent)) {
    node->EnableBatches();
  }
}

}  // namespace pgquorum::sharding
