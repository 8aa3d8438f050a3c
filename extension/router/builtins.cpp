#include "extension/router/builtins.h"

#include "base/check.h"

namespace pgquorum::router::server {

NamedRow::NamedRow(TupleDesc columns) : columns_(columns) {
  PGQUORUM_CHECK(static_cast<std::size_t>(columns->natts) <= kMaxColumns);
  nulls_.fill(true);
}

std::size_t NamedRow::IndexOf(const char* name) const {
  for (int i = 0; i < columns_->natts; ++i) {
    if (strcmp(NameStr(TupleDescAttr(columns_, i)->attname), name) == 0) {
      return static_cast<std::size_t>(i);
    }
  }
  return kMaxColumns;
}

Datum NamedRow::Get(const char* name) const {
  const std::size_t index = IndexOf(name);
  return nulls_[index] ? 0 : values_[index];
}

void NamedRow::Set(const char* name, Datum value) {
  const std::size_t index = IndexOf(name);
  values_[index] = value;
  nulls_[index] = index == kMaxColumns;
}

List* TakeRows(ReturnSetInfo& result) {
  List* tuples = NIL;
  TupleTableSlot* slot = MakeSingleTupleTableSlot(result.setDesc, &TTSOpsMinimalTuple);
  while (tuplestore_gettupleslot(result.setResult, true, false, slot)) {
    tuples = lappend(tuples, ExecCopySlotHeapTuple(slot));
  }
  ExecDropSingleTupleTableSlot(slot);
  tuplestore_clear(result.setResult);
  return tuples;
}

}  // namespace pgquorum::router::server
