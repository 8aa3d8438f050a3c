// A plan with parameters runs once for each row of another. These functions fetch what its
// Distributed Scans will return in many such runs, before the executor begins the first.
#pragma once

#include "extension/sharding/plan/read_ahead.h"

namespace pgquorum::sharding {

// The nodes from `plan` to each scan that can run ahead. `limited`: the executor may stop before
// the node's last row. `optional`: it may not run it at all.
List* WaysToScans(const Bitmapset* parameters, Plan* plan, bool limited, bool optional);

// The runs of those scans with the present values of the parameters.
List* RunsBelow(PlanState* node, const List* ways);

// A batch of a node's rows, with the answers to their runs. Batches begin with one row and double.
class LookupBatch {
 public:
  // All rows will be taken, so none is read in vain.
  void ExpectDraining() { first_size_ = size_ = kReadAheadRows; }

  // Begins a batch, and returns its size. `runs_for(row)` gives a row's RunsBelow().
  template <typename RunsFor>
  int Read(PlanState* source, int64 max_rows, RunsFor runs_for) {
    EndTurn();
    rows_.Clear();
    runs_ = NIL;
    while (TupleTableSlot* row =
               rows_.size() < Min(size_, max_rows) ? rows_.Read(source) : nullptr) {
      InContext(rows_.memory(), [&] { runs_ = lappend(runs_, runs_for(row)); });
    }
    InContext(rows_.memory(), [this] { Fetch(); });
    size_ = Min(2 * size_, kReadAheadRows);
    return rows_.size();
  }

  // Gives the scans the answers for the next row. Null if the batch is used up.
  TupleTableSlot* Take();
  // A scan that has not run must not take that row's answer for another.
  void EndTurn();
  void Rescan(PlanState* source);
  bool is_used_up() const { return rows_.is_used_up(); }

 private:
  void Fetch() const;

  int first_size_ = 1;
  int size_ = 1;  // of the next batch
  RowsAhead rows_;
  List* runs_ = NIL;      // a list of runs for each row
  List* expected_ = NIL;  // that of the row whose turn it is
};

}  // namespace pgquorum::sharding
