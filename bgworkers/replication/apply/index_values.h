// Values of unique indexes, for rows that need not be in their tables. Plain memory of the current
// context; everything here may raise.
#pragma once

#include "bgworkers/replication/apply/execution.h"
#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

struct IndexColumn {
  Datum value;
  bool is_null;
  Oid stored_type;    // of `value`
  Oid compared_type;  // the operator family knows it; `stored_type` needs no cast to it
  Oid indexed_type;
  Oid family;
  Oid collation;
};

struct IndexValue {
  Oid index;
  int count;
  IndexColumn* columns;
};

// With all but the values and their stored types.
IndexValue* MakeIndexValue(Relation index);
IndexValue* CopyIndexValue(const IndexValue& value);

// The IndexValue that `row` has in each unique index that admits it only once.
List* UniqueValuesOf(Execution& run, TupleTableSlot* row);
// The same value in the index of each leaf partition; in its own if that is not partitioned.
List* ValueInLeaves(const IndexValue& value);

// Orders values by index first. `held` is one of UniqueValuesOf().
int CompareIndexValues(const IndexValue& held, const IndexValue& wanted);

// A value of the caller's row number `row`.
struct HeldValue {
  IndexValue* value;
  std::size_t row;
};
// Appends copies of `values`, in `memory`.
List* AddHeldValues(List* held, List* values, std::size_t row, MemoryContext memory);
void SortHeldValues(List* held);
const HeldValue& HeldValueAt(const List* held, int place);
// The places [first, end) of `wanted` in the sorted list.
struct HeldRange {
  int first;
  int end;
};
HeldRange FindHeldValue(const List* held, const IndexValue& wanted);

// The row that the active snapshot shows with a value of a leaf's index.
struct ValueHolder {
  Relation leaf;
  TupleTableSlot* row;  // null: none

  void Close() const;
};
ValueHolder FindValueHolder(const IndexValue& value);
// The same in any partition.
bool IsValueShown(const IndexValue& value);

}  // namespace pgquorum::replication::server
