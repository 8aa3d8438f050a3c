// The part of compat.h about the entries of the lock manager.
#pragma once

#include <span>

#include "pgcommon/compat.h"

extern "C" {
#include "storage/lock.h"
#include "storage/proc.h"
#include "utils/acl.h"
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

// Calls `visit(process, modes)` for each holder. The caller has locked the partition.
template <typename F>
void ForEachHolder(const LOCK& lock, F visit) {
#if PG_VERSION_NUM >= 160000
  const dlist_node* head = &lock.procLocks.head;
#else
  const SHM_QUEUE* head = &lock.procLocks;
#endif
  for (const auto* link = head->next; link != head; link = link->next) {
    const auto* entry = reinterpret_cast<const PROCLOCK*>(reinterpret_cast<const char*>(link) -
                                                          offsetof(PROCLOCK, lockLink));
    if (entry->holdMask != 0) {
      visit(*entry->tag.myProc, entry->holdMask);
    }
  }
}

inline LocalTransactionId LocalTransactionOf(const LockInstanceData& lock) {
#if PG_VERSION_NUM >= 170000
  return lock.vxid.localTransactionId;
#else
  return lock.lxid;
#endif
}

// By LOCK TABLE, in any mode.
inline bool MayLockTable(Oid table) {
  AclMode any = ACL_UPDATE | ACL_DELETE | ACL_TRUNCATE;
#if PG_VERSION_NUM >= 170000
  any |= ACL_MAINTAIN;
#endif
  return pg_class_aclcheck(table, GetUserId(), any) == ACLCHECK_OK;
}

}  // namespace pgquorum::compat
