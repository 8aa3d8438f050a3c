#include "extension/sharding/plan/lookup_node.h"

#include "extension/sharding/plan/scan_runs.h"

extern "C" {
#include "common/hashfn.h"
#include "utils/datum.h"
#include "utils/hsearch.h"
}

namespace pgquorum::sharding {
namespace {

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
      rows_.ExpectDraining();
    }
  }

  TupleTableSlot* Next() {
    if (join_ == nullptr) {
      return ExecProcNode(outerPlanState(&state_));
    }
    if (rows_.is_used_up()) {
      ReadAhead();
    }
    return rows_.Take();
  }

  void Rescan() {
    if (!rows_.is_used_up()) {
      memoized_.Forget();
    }
    rows_.Rescan(outerPlanState(&state_));
  }

 private:
  List* RunsFor(TupleTableSlot* row) {
    const List* columns = castNode(NestLoop, join_->plan)->nestParams;
    for (const NestLoopParam* column : Each<NestLoopParam>(columns)) {
      ParamExecData& parameter = join_->state->es_param_exec_vals[column->paramno];
      parameter.value = slot_getattr(row, column->paramval->varattno, &parameter.isnull);
    }
    PlanState* inner = innerPlanState(join_);
    return IsA(inner, MemoizeState) && !memoized_.Add(columns, row)
               ? NIL
               : RunsBelow(inner, inner_nodes_);
  }

  void ReadAhead() {
    if (IsA(innerPlanState(join_), MemoizeState)) {
      memoized_.Follow(castNode(MemoizeState, innerPlanState(join_)));
    }
    rows_.Read(outerPlanState(&state_), kReadAheadRows,
               [this](TupleTableSlot* row) { return RunsFor(row); });
  }

  CustomScanState state_ = {};
  PlanState* join_ = nullptr;
  List* inner_nodes_ = NIL;
  LookupBatch rows_;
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
