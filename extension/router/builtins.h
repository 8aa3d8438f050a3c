// Built-in functions that show a session's state must show a routed client's.
#pragma once

#include <algorithm>
#include <array>

#include "pgcommon/rows.h"
#include "extension/hooks/builtin_table.h"

namespace pgquorum::router::server {

template <Oid kFunction, Datum (*kWrapper)(PGFunction next, FunctionCallInfo)>
void AroundBuiltin() {
  hooks::AroundBuiltin<hooks::Layer::kRouter, kFunction, kWrapper>();
}

// A result row whose columns differ between the server's versions. It begins with nulls.
class NamedRow {
 public:
  explicit NamedRow(TupleDesc columns);

  void Load(HeapTuple tuple) { heap_deform_tuple(tuple, columns_, values_.data(), nulls_.data()); }
  // 0 for null.
  Datum Get(const char* name) const;
  // Ignored if this version lacks the column.
  void Set(const char* name, Datum value);
  HeapTuple Form() { return heap_form_tuple(columns_, values_.data(), nulls_.data()); }
  void StoreIn(ReturnSetInfo& result) {
    tuplestore_putvalues(result.setResult, columns_, values_.data(), nulls_.data());
  }

 private:
  static constexpr std::size_t kMaxColumns = 48;
  // kMaxColumns if there is none.
  std::size_t IndexOf(const char* name) const;

  TupleDesc columns_;
  std::array<Datum, kMaxColumns + 1> values_ = {};
  std::array<bool, kMaxColumns + 1> nulls_ = {};
};

// Empties the result that a function has materialized, and returns its HeapTuples.
List* TakeRows(ReturnSetInfo& result);

// `change` takes a NamedRow, and returns whether it stays.
template <typename Change>
ReturnSetInfo& RewriteRows(FunctionCallInfo fcinfo, Change change) {
  ReturnSetInfo& result = *castNode(ReturnSetInfo, fcinfo->resultinfo);
  const List* tuples = TakeRows(result);
  NamedRow row(result.setDesc);
  for (int i = 0; i < list_length(tuples); ++i) {
    row.Load(static_cast<HeapTuple>(list_nth(tuples, i)));
    if (change(row)) {
      row.StoreIn(result);
    }
  }
  return result;
}

}  // namespace pgquorum::router::server
