// Work whose failure must not end the transaction.
#pragma once

#include "pgcommon/guard.h"

extern "C" {
#include "access/xact.h"
#include "utils/resowner.h"
}

namespace pgquorum::pg {

// Nothing is left of `work` if it raises. The caller keeps the status where no error jumps over it.
template <typename F>
Status TryInSubtransaction(F work) {
  MemoryContext memory = CurrentMemoryContext;
  ResourceOwner owner = CurrentResourceOwner;
  BeginInternalSubTransaction(nullptr);
  MemoryContextSwitchTo(memory);
  Status status = Try([&] {
    work();
    ReleaseCurrentSubTransaction();
  });
  if (!status.ok()) {
    RollbackAndReleaseCurrentSubTransaction();
  }
  MemoryContextSwitchTo(memory);
  CurrentResourceOwner = owner;
  return status;
}

}  // namespace pgquorum::pg
