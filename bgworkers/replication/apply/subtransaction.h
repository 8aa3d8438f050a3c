// Work on one row whose failure must not end the transaction.
#pragma once

#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"

extern "C" {
#include "access/xact.h"
#include "utils/resowner.h"
}

namespace pgquorum::replication::server {

// Nothing is left of `work` if it raises. The caller keeps the status where no error jumps over it.
template <typename F>
Status TryInSubtransaction(F work) {
  MemoryContext memory = CurrentMemoryContext;
  ResourceOwner owner = CurrentResourceOwner;
  BeginInternalSubTransaction(nullptr);
  MemoryContextSwitchTo(memory);
  Status status = pg::Try([&] {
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

// For a displaced row: one that cannot be read, for a renamed enum label or a failing conflict
// function perhaps, must not hold up the others. Still raises a cancellation or a lock timeout.
template <typename F>
bool TryReadingRow(F read) {
  static Status status;
  status = TryInSubtransaction(read);
  if (status.sqlstate() == "55P03" || status.sqlstate() == "57014") {
    pg::Boundary([] { return status; });
  }
  return status.ok();
}

}  // namespace pgquorum::replication::server
