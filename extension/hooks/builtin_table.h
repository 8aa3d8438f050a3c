// The owner of fmgr_builtins. Built-in functions pass no hook, and the database may lack the
// extension, so their entries in the server's table are replaced, in the postmaster.
#pragma once

#include "pgcommon/pg.h"

struct BufferAccessStrategyData;
struct RelationData;
struct VacuumParams;

namespace pgquorum::hooks {

// Returns the former entry.
PGFunction ReplaceBuiltin(Oid function, PGFunction replacement);
bool IsReplacedBuiltin(Oid function);

// The same in heap's access method, for autovacuum passes no hook either.
using HeapVacuum = void (*)(RelationData*, VacuumParams*, BufferAccessStrategyData*);
HeapVacuum ReplaceHeapVacuum(HeapVacuum replacement);

// The wrapper runs around those that came before it.
template <Oid kFunction, Datum (*kWrapper)(PGFunction next, FunctionCallInfo)>
void AroundBuiltin() {
  static PGFunction next = nullptr;
  next = ReplaceBuiltin(kFunction, [](FunctionCallInfo fcinfo) {
    return pg::Entry([fcinfo] { return kWrapper(next, fcinfo); });
  });
}

}  // namespace pgquorum::hooks
