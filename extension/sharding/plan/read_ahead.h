// PostgreSQL's executor locks and writes one row at a time. A node below it reads the rows ahead
// and asks the groups about many at once, so that the executor finds its answers waiting.
#pragma once

#include "extension/sharding/coordinator.h"

extern "C" {
#include "executor/executor.h"
#include "nodes/extensible.h"
}

#include <span>

namespace pgquorum::sharding {

// What the planner tells such a node.
struct ReadAheadSpec {
  bool in_step = false;         // each row must be finished before the next is read
  bool ordered = false;         // the statement has an ORDER BY
  bool shares_table = false;    // another part of the statement writes the same table
  bool drained = false;         // a run to the end reads all rows of the node
  bool allows_surplus = false;  // see surplus_rows.h
};

// Plans the query, and adds the nodes of {lock,lookup,subquery,upsert}_node.h.
PlannedStmt* PlanWithReadAhead(Query* query, const PlanRequest& request);
ReadAheadSpec SpecOf(const CustomScanState& node);
// For a new node: it gets the estimates and parameters of its source.
void PlaceAbove(Plan& plan, Plan* source);
// The select list of a node that returns the rows of its source.
List* PassedColumns(const Plan* source);
// Of an Append or MergeAppend; otherwise none.
List* BranchesOf(Plan* plan);
std::span<PlanState*> BranchesOf(PlanState* node);

// A node of this executor has to be told of each run. Other plans are not searched for such nodes.
void WatchRuns(EState* executor);
bool WatchesRuns(const EState* executor);

// Of a class that begins with a CustomScanState, and has Next() and Rescan().
template <typename State, const char* kName>
struct ReadAheadMethods {
  static constexpr CustomExecMethods kExec = [] {
    CustomExecMethods methods = {};
    methods.CustomName = kName;
    methods.BeginCustomScan = [](CustomScanState* node, EState* executor, int flags) {
      outerPlanState(node) = ExecInitNode(outerPlan(node->ss.ps.plan), executor, flags);
      node->ss.ps.resultopsfixed = false;
      if (!SpecOf(*node).in_step) {
        WatchRuns(executor);
      }
    };
    methods.ExecCustomScan = [](CustomScanState* node) {
      return reinterpret_cast<State*>(node)->Next();
    };
    methods.ReScanCustomScan = [](CustomScanState* node) {
      reinterpret_cast<State*>(node)->Rescan();
    };
    methods.EndCustomScan = [](CustomScanState* node) { ExecEndNode(outerPlanState(node)); };
    return methods;
  }();

  static Node* Create(CustomScan* /*plan*/) {
    auto* node = reinterpret_cast<CustomScanState*>(New<State>());
    NodeSetTag(node, T_CustomScanState);
    node->methods = &kExec;
    return AsNode(node);
  }
  static constexpr CustomScanMethods kPlan = {kName, Create};

  // Null if the outer side of `parent` is no such node.
  static State* Below(PlanState* parent) {
    auto* node = reinterpret_cast<CustomScanState*>(outerPlanState(parent));
    const bool ours = node != nullptr && IsA(node, CustomScanState) && node->methods == &kExec;
    return ours ? reinterpret_cast<State*>(node) : nullptr;
  }
};

// A batch of a node's rows.
class RowsAhead {
 public:
  // Resets memory(), and begins a batch.
  void Clear();
  // Adds a row. Null at the end of the source or of the batch.
  TupleTableSlot* Read(PlanState* source);
  // Null if the batch is used up.
  TupleTableSlot* Take() {
    return is_used_up() ? nullptr : static_cast<TupleTableSlot*>(list_nth(rows_, taken_++));
  }
  void Rescan(PlanState* source);

  int size() const { return list_length(rows_); }
  int taken() const { return taken_; }
  bool is_used_up() const { return taken_ == size(); }
  MemoryContext memory() const { return memory_; }

 private:
  MemoryContext memory_ = NewContext(CurrentMemoryContext);
  List* rows_ = NIL;
  int taken_ = 0;
  bool drained_ = false;
};

// In `memory`, whose reset is enough to drop it. The row's own slot must outlive it.
TupleTableSlot* CopyOfRow(TupleTableSlot* row, MemoryContext memory);
bool HasRoomForRow(int rows, MemoryContext memory);
inline constexpr int kReadAheadRows = 512;

}  // namespace pgquorum::sharding
