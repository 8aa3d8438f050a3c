// The owner of fmgr_builtins. Built-in functions pass no hook, and the database may lack the
// extension, so their entries in the server's table are replaced in the processes that need it.
#pragma once

#include "pgcommon/pg.h"

struct BufferAccessStrategyData;
struct RelationData;
struct VacuumParams;

namespace pgquorum::hooks {

// Who wraps a function, from the innermost to the outermost. The router's wrappers call
// PostgreSQL's own function. The guard comes first, because others pass a call on to the primary.
enum class Layer : uint8_t { kRouter, kSharding, kStandbySequences, kFusion, kCatalogGuard };

// From now on `wrapper` is called for the function, and `next` is what it must call in turn. A
// wrapper of an inner layer that comes later changes `next`.
void WrapBuiltin(Oid function, Layer layer, PGFunction wrapper, PGFunction& next);
bool IsReplacedBuiltin(Oid function);

// Replaces the entry of heap's access method, for autovacuum passes no hook either. Returns the
// former one.
using HeapVacuum = void (*)(RelationData*, VacuumParams*, BufferAccessStrategyData*);
HeapVacuum ReplaceHeapVacuum(HeapVacuum replacement);

template <Layer kLayer, Oid kFunction, Datum (*kWrapper)(PGFunction next, FunctionCallInfo)>
void AroundBuiltin() {
  static PGFunction next = nullptr;
  const auto call = [](FunctionCallInfo fcinfo) {
    return pg::Entry([fcinfo] { return kWrapper(next, fcinfo); });
  };
  WrapBuiltin(kFunction, kLayer, call, next);
}

}  // namespace pgquorum::hooks
