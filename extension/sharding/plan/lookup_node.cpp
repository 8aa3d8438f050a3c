#include "extension/sharding/plan/lookup_node.h"

#include "extension/sharding/plan/scan_node.h"
#include "extension/sharding/plan/surplus_rows.h"
#include "pgcommon/compat_modify.h"

extern "C" {
#include "common/hashfn.h"
#include "utils/datum.h"
#include "utils/hsearch.h"
}

namespace pgquorum::sharding {
namespace {

// The nodes from `plan` to each scan that can run ahead. `limited`: the executor may stop before
// the node's last row. `optional`: it may not run it at all.
List* WaysToScans(const Bitmapset* parameters, Plan* plan, bool limited, bool optional) {
  check_stack_depth();
  if (plan == nullptr || plan->initPlan != NIL || !bms_overlap(plan->extParam, parameters) ||
      (IsA(plan, Result) && reinterpret_cast<::Result*>(plan)->resconstantqual != nullptr)) {
    return NIL;
  }
  List* below = NIL;
  switch (nodeTag(plan)) {
    case T_CustomScan:
      return CanLookUpAhead(plan) && (!optional || AllowsSurplusRuns(plan)) ? list_make1(plan)
                                                                            : NIL;
    case T_SubqueryScan:
      below = WaysToScans(parameters, castNode(SubqueryScan, plan)->subplan, limited, optional);
      break;
    case T_Limit:
    case T_Result:
    case T_Memoize:
    case T_Sort:
    case T_Agg:
    case T_Unique:
      below = WaysToScans(parameters, outerPlan(plan), limited || IsA(plan, Limit), optional);
      break;
    default:
      for (Plan* branch : Each<Plan>(BranchesOf(plan))) {
        below = list_concat(below, WaysToScans(parameters, branch, limited, optional || limited));
      }
  }
  return below == NIL ? NIL : lcons(plan, below);
}

// The hashes of the keys that a Memoize has, or will have when their turn comes. A wrong guess
// costs a round trip.
class MemoizedKeys {
 public:
  // Before each batch. So it holds no more than the cache and one batch.
  void Follow(const MemoizeState* cache) {
    if (std::exchange(evictions_, cache->stats.cache_evictions) != cache->stats.cache_evictions) {
      Forget();
    }
    if (hashes_ == nullptr) {
      HASHCTL sizes = {};
      sizes.keysize = sizes.entrysize = sizeof(uint32);
      sizes.hcxt = cache->ss.ps.state->es_query_cxt;
      hashes_ = hash_create("pgquorum memoized keys", kReadAheadRows, &sizes,
                            HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
    }
  }
  void Forget() { hash_destroy(std::exchange(hashes_, nullptr)); }

  // False if it is there already.
  bool Add(const List* columns, TupleTableSlot* row) {
    uint32 hash = 0;
    for (const NestLoopParam* column : Each<NestLoopParam>(columns)) {
      const int index = column->paramval->varattno - 1;
      const FormData_pg_attribute* form = TupleDescAttr(row->tts_tupleDescriptor, index);
      hash = hash_combine(
          hash, row->tts_isnull[index]
                    ? 0
                    : datum_image_hash(row->tts_values[index], form->attbyval, form->attlen));
    }
    bool found = false;
    hash_search(hashes_, &hash, HASH_ENTER, &found);
    return !found;
  }

 private:
  HTAB* hashes_ = nullptr;
  uint64 evictions_ = 0;
};

class LookupNode {
 public:
  void Enable(PlanState* join, bool to_end) {
    const bool drained = to_end && SpecOf(state_).drained;
    if (join_ == nullptr && (drained || SpecOf(state_).allows_surplus)) {
      join_ = join;
      InContext(join->state->es_query_cxt,
                [&] { inner_nodes_ = NodesToLookUp(castNode(NestLoop, join->plan)); });
    }
    if (drained) {
      first_size_ = size_ = kReadAheadRows;
    }
  }

  TupleTableSlot* Next() {
    if (join_ == nullptr) {
      return ExecProcNode(outerPlanState(&state_));
    }
    // A scan that has not run for the last row must not take that row's answer.
    for (const ScanRun* run : Each<ScanRun>(std::exchange(expected_, NIL))) {
      ExpectLookup(run->scan, nullptr);
    }
    if (rows_.is_used_up()) {
      ReadAhead();
    }
    expected_ = runs_ == NIL ? NIL : static_cast<List*>(list_nth(runs_, rows_.taken()));
    for (const ScanRun* run : Each<ScanRun>(expected_)) {
      ExpectLookup(run->scan, run->lookup);
    }
    return rows_.Take();
  }

  void Rescan() {
    if (!rows_.is_used_up()) {
      memoized_.Forget();
    }
    size_ = first_size_;
    rows_.Rescan(outerPlanState(&state_));
  }

 private:
  struct ScanRun {
    PlanState* scan;
    Lookup* lookup;
  };

  // With the present values of the parameters.
  List* RunsBelow(PlanState* node) const {
    if (!list_member_ptr(inner_nodes_, node->plan)) {
      return NIL;
    }
    if (auto* append = reinterpret_cast<AppendState*>(node); IsA(node, AppendState)) {
      return RunsOfBranches(append->appendplans, append->as_nplans, append->as_prune_state);
    }
    if (auto* merge = reinterpret_cast<MergeAppendState*>(node); IsA(node, MergeAppendState)) {
      return RunsOfBranches(merge->mergeplans, merge->ms_nplans, merge->ms_prune_state);
    }
    if (IsDistributedScan(node->plan)) {
      return list_make1(&(*New<ScanRun>() = {node, NextLookup(node)}));
    }
    return RunsBelow(IsA(node, SubqueryScanState) ? castNode(SubqueryScanState, node)->subplan
                                                  : outerPlanState(node));
  }

  List* RunsOfBranches(PlanState** branches, int count, PartitionPruneState* pruning) const {
    const Bitmapset* chosen = pruning != nullptr && pruning->do_exec_prune && count > 0
                                  ? compat::MatchingBranches(pruning)
                                  : bms_add_range(nullptr, 0, count - 1);
    List* runs = NIL;
    for (int i = bms_next_member(chosen, -1); i >= 0; i = bms_next_member(chosen, i)) {
      runs = list_concat(runs, RunsBelow(branches[i]));
    }
    return runs;
  }

  List* RunsFor(TupleTableSlot* row) {
    const List* columns = castNode(NestLoop, join_->plan)->nestParams;
    for (const NestLoopParam* column : Each<NestLoopParam>(columns)) {
      ParamExecData& parameter = join_->state->es_param_exec_vals[column->paramno];
      parameter.value = slot_getattr(row, column->paramval->varattno, &parameter.isnull);
    }
    PlanState* inner = innerPlanState(join_);
    return IsA(inner, MemoizeState) && !memoized_.Add(columns, row) ? NIL : RunsBelow(inner);
  }

  // The scans share their snapshot, so the first can ask for all.
  void Ask() const {
    List* lookups = NIL;
    PlanState* first = nullptr;
    for (const List* runs : Each<List>(runs_)) {
      for (const ScanRun* run : Each<ScanRun>(runs)) {
        first = first != nullptr ? first : run->scan;
        lookups = lappend(lookups, run->lookup);
      }
    }
    if (list_length(lookups) > 1) {
      LookUpAhead(first, lookups);
    }
  }

  void ReadAhead() {
    rows_.Clear();
    runs_ = NIL;
    if (IsA(innerPlanState(join_), MemoizeState)) {
      memoized_.Follow(castNode(MemoizeState, innerPlanState(join_)));
    }
    while (TupleTableSlot* row =
               rows_.size() < size_ ? rows_.Read(outerPlanState(&state_)) : nullptr) {
      InContext(rows_.memory(), [&] { runs_ = lappend(runs_, RunsFor(row)); });
    }
    InContext(rows_.memory(), [&] { Ask(); });
    size_ = Min(2 * size_, kReadAheadRows);
  }

  CustomScanState state_ = {};
  PlanState* join_ = nullptr;
  List* inner_nodes_ = NIL;
  int first_size_ = 1;
  int size_ = 1;  // of the next batch
  RowsAhead rows_;
  List* runs_ = NIL;      // a list of ScanRun for each row
  List* expected_ = NIL;  // that of the row that the join has
  MemoizedKeys memoized_;
};

constexpr char kLookupName[] = "Distributed Lookup";
using LookupMethods = ReadAheadMethods<LookupNode, kLookupName>;

}  // namespace

List* NodesToLookUp(NestLoop* join) {
  Bitmapset* parameters = nullptr;
  for (const NestLoopParam* column : Each<NestLoopParam>(join->nestParams)) {
    parameters = bms_add_member(parameters, column->paramno);
  }
  const bool first_match = join->join.jointype == JOIN_SEMI || join->join.jointype == JOIN_ANTI;
  return WaysToScans(parameters, innerPlan(join), first_match, false);
}

const CustomScanMethods* LookupNodeMethods() {
  return &LookupMethods::kPlan;
}

void EnableLookupBatches(PlanState* parent, bool to_end) {
  if (LookupNode* node = LookupMethods::Below(parent)) {
    node->Enable(parent, to_end);
  }
}

}  // namespace pgquorum::sharding
