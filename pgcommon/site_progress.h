// What a session has written and awaited at a multi-master site. It belongs to the client, so a
// router carries it from one server connection to the next.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlogdefs.h"
#include "utils/memutils.h"
}

namespace pgquorum::replication {

struct SessionProgress {
  XLogRecPtr last_commit;  // the end of its newest commit of replicated rows; 0: none
  bool has_awaited;        // its later statements must see all that is visible here now
};

// One for the process, whichever module asks first.
inline SessionProgress& ProgressOfSession() {
  static void** const kShared = find_rendezvous_variable("pgquorum session progress 1");
  if (*kShared == nullptr) {
    *kShared = MemoryContextAllocZero(TopMemoryContext, sizeof(SessionProgress));
  }
  return *static_cast<SessionProgress*>(*kShared);
}

}  // namespace pgquorum::replication
