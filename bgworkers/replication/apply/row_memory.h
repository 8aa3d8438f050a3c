// For loops over any number of rows.
#pragma once

#include "bgworkers/replication/stream_status.h"
#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "utils/memutils.h"
}

namespace pgquorum::replication::server {

// Frees what `work` allocates, and counts as progress of the stream. Needs a transaction, whose end
// frees it after an error.
template <typename F>
void InRowMemory(F work) {
  MemoryContext memory =
      AllocSetContextCreate(CurTransactionContext, "pgquorum row", ALLOCSET_DEFAULT_SIZES);
  MemoryContext caller = MemoryContextSwitchTo(memory);
  work();
  MemoryContextSwitchTo(caller);
  MemoryContextDelete(memory);
  CHECK_FOR_INTERRUPTS();
  NoteProgress();
}

}  // namespace pgquorum::replication::server
