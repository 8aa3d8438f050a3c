// The part of compat.h about the state of a session.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#if PG_VERSION_NUM >= 180000
#include "storage/aio.h"
#endif
#include "storage/proc.h"
#include "utils/backend_status.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
}

namespace pgquorum::compat {

inline bool IsInTransaction(const PGPROC& process) {
#if PG_VERSION_NUM >= 170000
  return process.vxid.lxid != InvalidLocalTransactionId;
#else
  return process.lxid != InvalidLocalTransactionId;
#endif
}

// Calls `visit<oid>()` for each function that takes a process id first, and returns none.
template <typename Visit>
void ForEachFunctionOfProcess(Visit visit) {
  visit.template operator()<F_PG_LOG_BACKEND_MEMORY_CONTEXTS>();
#if PG_VERSION_NUM >= 180000
  visit.template operator()<F_PG_STAT_GET_BACKEND_IO>();
  visit.template operator()<F_PG_STAT_GET_BACKEND_WAL>();
  visit.template operator()<F_PG_STAT_RESET_BACKEND_STATS>();
#endif
}

// PL/pgSQL compiles a function again if this differs from its row in pg_proc.
template <typename Function>
TransactionId& CompiledVersionOf(Function& function) {
#if PG_VERSION_NUM >= 180000
  return function.cfunc.fn_xmin;
#else
  return function.fn_xmin;
#endif
}

// Of a buffer descriptor that is all zeros.
template <typename Descriptor>
void ClearPendingIo([[maybe_unused]] Descriptor& buffer) {
#if PG_VERSION_NUM >= 180000
  pgaio_wref_clear(&buffer.io_wref);
#endif
}

// A page number of the queue of notifications.
#if PG_VERSION_NUM >= 170000
using NotifyQueuePage = int64;
#else
using NotifyQueuePage = int;
#endif
static_assert(PG_VERSION_NUM < 190000,
              "compare extension/hooks/private_structures.h with the new source");

}  // namespace pgquorum::compat
