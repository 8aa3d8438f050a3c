// Work whose failure must not end the transaction.
#pragma once

#include "pgcommon/guard.h"

extern "C" {
#include "access/xact.h"
#include "utils/resowner.h"
}

namespace pgquorum::pg {

// As Catch(), but nothing is left of `work` if it raises.
template <typename F>
ErrorData* CatchInSubtransaction(F work) {
  MemoryContext memory = CurrentMemoryContext;
  ResourceOwner owner = CurrentResourceOwner;
  BeginInternalSubTransaction(nullptr);
  MemoryContextSwitchTo(memory);
  ErrorData* error = Catch([&] {
    work();
    ReleaseCurrentSubTransaction();
  });
  if (error != nullptr) {
    RollbackAndReleaseCurrentSubTransaction();
  }
  MemoryContextSwitchTo(memory);
  CurrentResourceOwner = owner;
  return error;
}

// The caller keeps the status where no error jumps over it.
template <typename F>
Status TryInSubtransaction(F work) {
  return internal::TakeStatus(CatchInSubtransaction(work));
}

}  // namespace pgquorum::pg
