// The modules' SQL functions and workers, under the same symbols in pgquorum.so. CREATE FUNCTION
// loads the file that it names, so the extension's scripts name no other. scripts/forwarders writes
// the list.
#include "extension/modules/entry.h"
#include "extension/modules/loader.h"

extern "C" {
#include "nodes/execnodes.h"
}

namespace pgquorum::modules {
namespace {

constexpr Pg_finfo_record kCallingConvention = {1};

// `target` keeps the function for the next call.
template <typename Function>
Function Resolve(Function& target, const char* library, const char* symbol) {
  if (unlikely(target == nullptr)) {
    target = reinterpret_cast<Function>(FindFunction(library, symbol));
  }
  return target;
}

Datum NoStatus(FunctionCallInfo fcinfo) {
  if (fcinfo->flinfo->fn_retset) {
    castNode(ReturnSetInfo, fcinfo->resultinfo)->isDone = ExprEndResult;
  }
  PG_RETURN_NULL();
}

}  // namespace

#define FORWARD_FUNCTION(library, name, is_status)                                        \
  PGQUORUM_EXPORT const Pg_finfo_record* pg_finfo_##name() {                              \
    return &kCallingConvention;                                                           \
  }                                                                                       \
  PGQUORUM_EXPORT Datum name(FunctionCallInfo fcinfo) {                                   \
    static PGFunction target = nullptr;                                                   \
    return is_status && !IsConfigured(library) ? NoStatus(fcinfo)                         \
                                               : Resolve(target, library, #name)(fcinfo); \
  }
#define FORWARD_WORKER(library, name)          \
  PGQUORUM_EXPORT void name(Datum argument) {  \
    void (*target)(Datum) = nullptr;           \
    Resolve(target, library, #name)(argument); \
  }
#include "forwarders.inc"
#undef FORWARD_FUNCTION
#undef FORWARD_WORKER

const char* LibraryOf(const char* symbol) {
#define FORWARD_FUNCTION(library, name, is_status) {library, #name},
#define FORWARD_WORKER(library, name)
  static constexpr const char* kForwarded[][2] = {
#include "forwarders.inc"
  };
#undef FORWARD_FUNCTION
#undef FORWARD_WORKER
  for (const auto& [library, name] : kForwarded) {
    if (strcmp(name, symbol) == 0) {
      return library;
    }
  }
  return nullptr;
}

}  // namespace pgquorum::modules
