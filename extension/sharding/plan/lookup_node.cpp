#include "extension/sharding/plan/lookup_node.h"

#include "extension/sharding/plan/scan_node.h"

namespace pgquorum::sharding {
namespace {

class LookupNode {
 public:
  void Enable(PlanState* join) { join_ = join; }

  TupleTableSlot* Next() {
    if (join_ == nullptr) {
      return ExecProcNode(outerPlanState(&state_));
    }
    if (rows_.is_used_up()) {
      ReadAhead();
    }
    ExpectLookup(
        innerPlanState(join_),
        lookups_ == NIL ? nullptr : static_cast<Lookup*>(list_nth(lookups_, rows_.taken())));
    return rows_.Take();
  }

  void Rescan() { rows_.Rescan(outerPlanState(&state_)); }

 private:
  void ReadAhead() {
    rows_.Clear();
    lookups_ = NIL;
    while (TupleTableSlot* row = rows_.Read(outerPlanState(&state_))) {
      for (const NestLoopParam* column :
           Each<NestLoopParam>(castNode(NestLoop, join_->plan)->nestParams)) {
        ParamExecData& parameter = join_->state->es_param_exec_vals[column->paramno];
        parameter.value = slot_getattr(row, column->paramval->varattno, &parameter.isnull);
      }
      InContext(rows_.memory(),
                [&] { lookups_ = lappend(lookups_, NextLookup(innerPlanState(join_))); });
    }
    if (list_length(lookups_) > 1) {
      InContext(rows_.memory(), [&] { LookUpAhead(innerPlanState(join_), lookups_); });
    }
  }

  CustomScanState state_ = {};
  PlanState* join_ = nullptr;
  RowsAhead rows_;
  List* lookups_ = NIL;
};

constexpr char kLookupName[] = "Distributed Lookup";
using LookupMethods = ReadAheadMethods<LookupNode, kLookupName>;

}  // namespace

const CustomScanMethods* LookupNodeMethods() {
  return &LookupMethods::kPlan;
}

void EnableLookupBatches(PlanState* parent) {
  if (LookupNode* node = LookupMethods::Below(parent)) {
    node->Enable(parent);
  }
}

}  // namespace pgquorum::sharding
