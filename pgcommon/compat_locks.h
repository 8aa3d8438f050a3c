// The part of compat.h about this backend's entries in the lock manager.
#pragma once

#include <span>

#include "pgcommon/compat.h"

extern "C" {
#include "storage/lock.h"
#include "storage/proc.h"
}

namespace pgquorum::compat {

// Only this backend writes them. A slot keeps its OID when the lock is released or moved.
inline std::span<const Oid> FastPathRelations() {
#if PG_VERSION_NUM >= 180000
  return {MyProc->fpRelId, static_cast<Size>(FastPathLockSlotsPerBackend())};
#else
  return MyProc->fpRelId;
#endif
}

// Calls `visit(tag)` for this backend's locks in the shared table, with an LWLock held.
template <typename F>
void ForEachOwnLock(F visit) {
  for (int i = 0; i < NUM_LOCK_PARTITIONS; ++i) {
#if PG_VERSION_NUM >= 160000
    const dlist_node* head = &MyProc->myProcLocks[i].head;
#else
    const SHM_QUEUE* head = &MyProc->myProcLocks[i];
#endif
    LWLockAcquire(LockHashPartitionLockByIndex(i), LW_SHARED);
    for (const auto* link = head->next; link != head; link = link->next) {
      const char* entry = reinterpret_cast<const char*>(link) - offsetof(PROCLOCK, procLink);
      visit(reinterpret_cast<const PROCLOCK*>(entry)->tag.myLock->tag);
    }
    LWLockRelease(LockHashPartitionLockByIndex(i));
  }
}

}  // namespace pgquorum::compat
