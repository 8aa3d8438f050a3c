#include "extension/hooks/builtin_table.h"

extern "C" {
#include "access/tableam.h"
#include "utils/fmgrtab.h"
}

#include <sys/mman.h>
#include <unistd.h>
#include <algorithm>
#include <array>
#include <vector>

#include "extension/hooks/hooks.h"

namespace pgquorum::hooks {
namespace {

struct BuiltinWrapper {
  Oid function;
  Layer layer;
  PGFunction* next;
};

// In the order of their layers.
std::vector<BuiltinWrapper> g_wrappers;

// The kernel says so, where a store would end the process.
bool IsWritable(void* entry) {
  std::array<int, 2> ends = {};
  if (pipe(ends.data()) != 0) {
    ereport(FATAL, (errmsg("pgquorum: could not create a pipe: %m")));
  }
  const bool writable = write(ends[1], entry, 1) == 1 && read(ends[0], entry, 1) == 1;
  std::ranges::for_each(ends, close);
  return writable;
}

void Protect(void* entry, int access) {
  const auto offset = reinterpret_cast<uintptr_t>(entry) % static_cast<uintptr_t>(getpagesize());
  if (mprotect(reinterpret_cast<char*>(entry) - offset, 1, access) != 0) {
    ereport(FATAL, (errmsg("pgquorum: could not change the table of built-in functions: %m")));
  }
}

// The loader has usually made the table read-only.
template <typename F>
F ReplaceEntry(const F& constant, F replacement) {
  auto* entry = const_cast<F*>(&constant);
  const F former = *static_cast<volatile F*>(entry);
  const bool writable = IsWritable(entry);
  Protect(entry, PROT_READ | PROT_WRITE);
  *static_cast<volatile F*>(entry) = replacement;
  if (!writable) {
    Protect(entry, PROT_READ);
  }
  return former;
}

}  // namespace

void WrapBuiltin(Oid function, Layer layer, PGFunction wrapper, PGFunction& next) {
  const auto outer_layers = std::ranges::upper_bound(g_wrappers, layer, {}, &BuiltinWrapper::layer);
  const auto own = g_wrappers.insert(outer_layers, {function, layer, &next});
  const auto outer =
      std::ranges::find(own + 1, g_wrappers.end(), function, &BuiltinWrapper::function);
  next = outer != g_wrappers.end()
             ? std::exchange(*outer->next, wrapper)
             : ReplaceEntry(fmgr_builtins[fmgr_builtin_oid_index[function]].func, wrapper);
  InstallFunctionLookup();
}

HeapVacuum ReplaceHeapVacuum(HeapVacuum replacement) {
  return ReplaceEntry(GetHeapamTableAmRoutine()->relation_vacuum, replacement);
}

bool IsReplacedBuiltin(Oid function) {
  return function <= fmgr_last_builtin_oid &&
         std::ranges::count(g_wrappers, function, &BuiltinWrapper::function) != 0;
}

}  // namespace pgquorum::hooks
