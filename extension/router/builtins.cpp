#include "extension/router/builtins.h"

extern "C" {
#include "utils/fmgrtab.h"
}

#include <sys/mman.h>
#include <unistd.h>
#include <vector>

#include "base/check.h"

namespace pgquorum::router::server {
namespace {

std::vector<Oid> g_replaced_builtins;

// The kernel says so, where a store would end the process.
bool IsWritable(PGFunction* entry) {
  std::array<int, 2> ends = {};
  if (pipe(ends.data()) != 0) {
    ereport(FATAL, (errmsg("pgquorum: could not create a pipe: %m")));
  }
  const bool writable = write(ends[1], entry, 1) == 1 && read(ends[0], entry, 1) == 1;
  std::ranges::for_each(ends, close);
  return writable;
}

void Protect(PGFunction* entry, int access) {
  const auto offset = reinterpret_cast<uintptr_t>(entry) % static_cast<uintptr_t>(getpagesize());
  if (mprotect(reinterpret_cast<char*>(entry) - offset, 1, access) != 0) {
    ereport(FATAL, (errmsg("pgquorum: could not change the table of built-in functions: %m")));
  }
}

}  // namespace

// The loader has usually made the table read-only.
void ReplaceBuiltin(Oid function, PGFunction replacement) {
  auto* entry = const_cast<PGFunction*>(&fmgr_builtins[fmgr_builtin_oid_index[function]].func);
  const bool writable = IsWritable(entry);
  Protect(entry, PROT_READ | PROT_WRITE);
  *static_cast<volatile PGFunction*>(entry) = replacement;
  if (!writable) {
    Protect(entry, PROT_READ);
  }
  g_replaced_builtins.push_back(function);
}

bool IsReplacedBuiltin(Oid function) {
  return std::ranges::count(g_replaced_builtins, function) != 0;
}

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
