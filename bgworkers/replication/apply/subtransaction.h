// Work on one row whose failure must not end the transaction.
#pragma once

#include "pgcommon/boundary.h"
#include "pgcommon/subtransaction.h"

namespace pgquorum::replication::server {

using pg::TryInSubtransaction;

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
