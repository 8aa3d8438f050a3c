#include "extension/sharding/plan/lock_node.h"

#include "extension/sharding/table/access_method.h"
#include "extension/sharding/table/lock_batch.h"
#include "extension/sharding/table/write_history.h"
#include "pgcommon/compat_modify.h"

extern "C" {
#include "access/tableam.h"
#include "optimizer/clauses.h"
#include "optimizer/optimizer.h"
}

#include <algorithm>

namespace pgquorum::sharding {
namespace {

struct LockedTable {
  TableRequests requests;
  TupleTableSlot* old_row;
  TupleTableSlot* new_row;
  Bitmapset* keys;  // the columns whose change conflicts with FOR KEY SHARE
};

// Null for the missing side of an outer join. A MERGE without partitions may lack the column.
ItemPointer TidIn(TupleTableSlot* row, AttrNumber column) {
  return !AttributeNumberIsValid(column) || row->tts_isnull[column - 1]
             ? nullptr
             : reinterpret_cast<ItemPointer>(DatumGetPointer(row->tts_values[column - 1]));
}

// The executor locks the row for it.
bool HasBeforeTrigger(const ResultRelInfo* target, CmdType command) {
  const TriggerDesc* has = target->ri_TrigDesc;
  return has != nullptr && ((command == CMD_UPDATE && has->trig_update_before_row) ||
                            (command == CMD_DELETE && has->trig_delete_before_row));
}

class LockNode {
 public:
  void Enable(PlanState* parent) {
    parent_ = parent;
    rules_.command = executor()->es_output_cid;
    rules_.changes = IsA(parent, ModifyTableState);
    rules_.skips = !rules_.changes;
    for (const ExecAuxRowMark* mark : Each<ExecAuxRowMark>(marks())) {
      rules_.skips = rules_.skips && mark->rowmark->waitPolicy == LockWaitSkip;
    }
    rules_.ordered = SpecOf(state_).ordered && !rules_.skips;
  }
  void Obey(const LimitState* limit) { limit_ = limit; }

  TupleTableSlot* Next() {
    if (parent_ == nullptr) {
      return ExecProcNode(outerPlanState(&state_));
    }
    for (;;) {
      if (rows_.is_used_up()) {
        ReadAhead();
      }
      bool wanted = false;
      TupleTableSlot* row = rows_.Take();
      InContext(rows_.memory(), [&] { wanted = batch_.Reach(rows_.taken()); });
      if (wanted) {
        return row;
      }
    }
  }

  void Rescan() { rows_.Rescan(outerPlanState(&state_)); }

 private:
  EState* executor() const { return state_.ss.ps.state; }
  List* marks() const {
    return rules_.changes ? NIL : castNode(LockRowsState, parent_)->lr_arowMarks;
  }

  bool IsWithinLimit(int rows) const {
    return rows == 0 || limit_ == nullptr || limit_->noCount ||
           limit_->position + rows - limit_->offset < limit_->count;
  }

  void ReadAhead() {
    rows_.Clear();
    batch_.Begin(rules_);
    while (TupleTableSlot* row =
               IsWithinLimit(rows_.size()) ? rows_.Read(outerPlanState(&state_)) : nullptr) {
      InContext(rows_.memory(), [&] {
        if (rules_.changes) {
          AddChange(row);
        } else {
          AddMarks(row);
        }
      });
    }
  }

  LockedTable& TableFor(Relation relation) {
    for (LockedTable* table : Each<LockedTable>(tables_)) {
      if (table->requests.relation() == relation) {
        return *table;
      }
    }
    InContext(executor()->es_query_cxt, [&] {
      const auto slot = [&] {
        return ExecInitExtraTupleSlot(executor(), relation->rd_att, &TTSOpsVirtual);
      };
      tables_ = lcons(new (palloc(sizeof(LockedTable)))
                          LockedTable{TableRequests(relation, rules_.command), slot(), slot(),
                                      RelationGetIndexAttrBitmap(relation, INDEX_ATTR_BITMAP_KEY)},
                      tables_);
    });
    return *static_cast<LockedTable*>(linitial(tables_));
  }

  // Fills the table's old_row.
  WantedLock LockOf(LockedTable& table, ItemPointer tid) const {
    const RowVersion version = table.requests.Read(*tid, table.old_row);
    return {.row = rows_.size(),
            .state = WantedLock::State::kUnasked,
            .table = &table.requests,
            .group = version.group,
            .chunk = table.requests.chunk(),
            .version = version,
            .tid = tid};
  }

  void AddMarks(TupleTableSlot* row) {
    for (const ExecAuxRowMark* columns : Each<ExecAuxRowMark>(marks())) {
      const ExecRowMark& mark = *columns->rowmark;
      if (mark.rti != mark.prti &&
          DatumGetObjectId(row->tts_values[columns->toidAttNo - 1]) != mark.relid) {
        continue;
      }
      WantedLock lock = {.row = rows_.size()};
      if (ItemPointer tid = TidIn(row, columns->ctidAttNo);
          tid != nullptr && IsDistributed(mark.relation)) {
        lock = LockOf(TableFor(mark.relation), tid);
        lock.all_copies = true;
      } else if (tid != nullptr && mark.relation->rd_tableam == GetHeapamTableAmRoutine()) {
        lock = {.row = rows_.size(),
                .state = WantedLock::State::kUnasked,
                .tid = tid,
                .heap = mark.relation};
      }
      lock.mode = static_cast<LockTupleMode>(mark.strength - LCS_FORKEYSHARE);
      batch_.Add(lock);
    }
  }

  void AddChange(TupleTableSlot* row) {
    auto* change = castNode(ModifyTableState, parent_);
    ResultRelInfo* target = change->resultRelInfo;
    ItemPointer tid = TidIn(row, target->ri_RowIdAttNo);
    if (tid == nullptr) {
      return;
    }
    if (AttributeNumberIsValid(change->mt_resultOidAttno)) {
      target = ExecLookupResultRelByOid(
          change, DatumGetObjectId(row->tts_values[change->mt_resultOidAttno - 1]), false, false);
    }
    if (!IsDistributed(target->ri_RelationDesc)) {
      return;
    }
    LockedTable& table = TableFor(target->ri_RelationDesc);
    WantedLock lock = LockOf(table, tid);
    lock.all_copies = HasBeforeTrigger(target, change->operation);
    if (change->operation == CMD_MERGE) {
      ForeseeMerge(table, target, row, lock);
    } else if (change->operation == CMD_UPDATE) {
      lock.mode = ModeOfUpdate(table, target,
                               UpdatedRow(table, compat::UpdatedColumns(change, target), row));
    }
    if (IsStillLocked(lock.version, lock.mode) &&
        !MayBeOwnVersion(target->ri_RelationDesc->rd_id, lock.version)) {
      lock.state = WantedLock::State::kSettled;
    }
    batch_.Add(lock);
  }

  static TupleTableSlot* UpdatedRow(const LockedTable& table, const List* columns,
                                    const TupleTableSlot* values) {
    TupleTableSlot* row = ExecClearTuple(table.new_row);
    std::copy_n(table.old_row->tts_values, row->tts_tupleDescriptor->natts, row->tts_values);
    std::copy_n(table.old_row->tts_isnull, row->tts_tupleDescriptor->natts, row->tts_isnull);
    for (int i = 0; i < list_length(columns); ++i) {
      row->tts_values[list_nth_int(columns, i) - 1] = values->tts_values[i];
      row->tts_isnull[list_nth_int(columns, i) - 1] = values->tts_isnull[i];
    }
    return ExecStoreVirtualTuple(row);
  }

  // A mode that is too weak is still safe: the queued change takes the stronger one.
  LockTupleMode ModeOfUpdate(const LockedTable& table, ResultRelInfo* target,
                             TupleTableSlot* row) const {
    if (row == nullptr || HasBeforeTrigger(target, CMD_UPDATE)) {
      return ExecUpdateLockMode(executor(), target);
    }
    for (int bit = bms_next_member(table.keys, -1); bit >= 0;
         bit = bms_next_member(table.keys, bit)) {
      const int column = bit + FirstLowInvalidHeapAttributeNumber;
      if (TupleDescAttr(row->tts_tupleDescriptor, column - 1)->attgenerated == '\0' &&
          !HasSameValue(table.old_row, row, column)) {
        return LockTupleExclusive;
      }
    }
    const bool moves = target->ri_RelationDesc->rd_rel->relispartition &&
                       !ExecPartitionCheck(target, row, executor(), false);
    return moves ? LockTupleExclusive : LockTupleNoKeyExclusive;
  }

  // MERGE locks only the rows that it changes. It will evaluate the same expressions again.
  void ForeseeMerge(const LockedTable& table, ResultRelInfo* target, TupleTableSlot* row,
                    WantedLock& lock) const {
    const auto repeats = [](void* expression) {
      return !contain_volatile_functions(AsNode(expression)) &&
             !contain_subplans(AsNode(expression));
    };
    ExprContext* context = parent_->ps_ExprContext;
    ResetExprContext(context);
    context->ecxt_scantuple = table.old_row;
    context->ecxt_innertuple = row;
    lock.state = WantedLock::State::kSettled;
    for (MergeActionState* step :
         Each<MergeActionState>(compat::MergeActionsFor(target, context))) {
      const MergeAction& action = *step->mas_action;
      if (!repeats(action.qual)) {
        lock.state = WantedLock::State::kLeft;
        return;
      }
      if (ExecQual(step->mas_whenqual, context)) {
        lock.state = action.commandType == CMD_NOTHING ? lock.state : WantedLock::State::kUnasked;
        lock.all_copies = HasBeforeTrigger(target, action.commandType);
        if (action.commandType == CMD_UPDATE) {
          // A policy must see the old row first.
          const bool known = repeats(action.targetList) && target->ri_WithCheckOptions == NIL;
          lock.mode = ModeOfUpdate(table, target, known ? ExecProject(step->mas_proj) : nullptr);
          if (!known && lock.mode == LockTupleExclusive) {
            lock.state = WantedLock::State::kLeft;
          }
        }
        return;
      }
    }
  }

  CustomScanState state_ = {};
  PlanState* parent_ = nullptr;
  const LimitState* limit_ = nullptr;
  LockBatch::Rules rules_;
  List* tables_ = NIL;
  RowsAhead rows_;
  LockBatch batch_;
};

constexpr char kLockName[] = "Distributed Lock";
using LockMethods = ReadAheadMethods<LockNode, kLockName>;

}  // namespace

const CustomScanMethods* LockNodeMethods() {
  return &LockMethods::kPlan;
}

void EnableLockBatches(PlanState* parent) {
  const bool limits = IsA(parent, LimitState);
  if (LockNode* node = LockMethods::Below(limits ? outerPlanState(parent) : parent)) {
    if (limits) {
      node->Obey(castNode(LimitState, parent));
    } else {
      node->Enable(parent);
    }
  }
}

}  // namespace pgquorum::sharding
