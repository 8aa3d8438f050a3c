// pgquorum.adaptive_dop on a server that works for another one's query.
#pragma once

#include "pgcommon/sharding_hooks.h"

extern "C" {
#include "miscadmin.h"
#include "storage/proc.h"
#include "utils/wait_event.h"
}

#include <algorithm>
#include <span>

namespace pgquorum::sharding {

// What other running statements leave of max_parallel_workers. An estimate, so it takes no lock.
inline int SpareProcesses() {
  if (!*FindBridge()->adaptive_dop) {
    return MaxBackends;
  }
  constexpr uint32 kWaitClassMask = 0xFF000000;
  const auto running = std::ranges::count_if(
      std::span(ProcGlobal->allProcs, static_cast<Size>(MaxBackends)), [](const PGPROC& process) {
        const uint32 wait = process.wait_event_info & kWaitClassMask;
        return &process != MyProc && process.pid != 0 && OidIsValid(process.databaseId) &&
               TransactionIdIsValid(process.xmin) && wait != PG_WAIT_CLIENT && wait != PG_WAIT_LOCK;
      });
  return std::max(max_parallel_workers - static_cast<int>(running), 0);
}

}  // namespace pgquorum::sharding
