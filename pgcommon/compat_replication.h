// The part of compat.h about slots, origins and logical decoding.
#pragma once

#include "pgcommon/compat.h"

extern "C" {
#include "libpq/pqformat.h"
#include "replication/message.h"
#include "replication/origin.h"
#include "replication/reorderbuffer.h"
}

namespace pgquorum::compat {

// Creates and acquires a slot.
inline void CreateSlot(const char* name, bool of_database, ReplicationSlotPersistency persistency) {
#if PG_VERSION_NUM >= 170000
  ReplicationSlotCreate(name, of_database, persistency, false, false, false);
#else
  ReplicationSlotCreate(name, of_database, persistency, false);
#endif
}

// Raises if the slot is in use.
inline void AcquireSlot(const char* name) {
#if PG_VERSION_NUM >= 180000
  ReplicationSlotAcquire(name, true, false);
#else
  ReplicationSlotAcquire(name, true);
#endif
}

// The caller holds the slot's mutex.
inline bool IsInvalidated(const ReplicationSlot& slot) {
#if PG_VERSION_NUM >= 160000
  return slot.data.invalidated != RS_INVAL_NONE;
#else
  return slot.data.restart_lsn == InvalidXLogRecPtr &&
         slot.data.invalidated_at != InvalidXLogRecPtr;
#endif
}

// For a slot that keeps no WAL. The caller holds its mutex.
inline void Invalidate(ReplicationSlot& slot) {
#if PG_VERSION_NUM >= 160000
  slot.data.invalidated = RS_INVAL_WAL_REMOVED;
#else
  slot.data.invalidated_at = Max(slot.data.confirmed_flush, 1);
#endif
}

// Returns the end of the record, which is not flushed.
inline XLogRecPtr LogMessage(const char* prefix, const char* message, size_t size,
                             bool transactional) {
#if PG_VERSION_NUM >= 170000
  return LogLogicalMessage(prefix, message, size, transactional, false);
#else
  return LogLogicalMessage(prefix, message, size, transactional);
#endif
}

inline void SetUpSessionOrigin(RepOriginId origin) {
#if PG_VERSION_NUM >= 160000
  replorigin_session_setup(origin, 0);
#else
  replorigin_session_setup(origin);
#endif
}

// Of the old or the new row of a change, which may be null.
inline HeapTuple DecodedTuple(auto* row) {
#if PG_VERSION_NUM >= 170000
  return row;
#else
  return row == nullptr ? nullptr : &row->tuple;
#endif
}

inline void SendCountedText(StringInfo out, const char* text) {
#if PG_VERSION_NUM >= 170000
  pq_sendcountedtext(out, text, static_cast<int>(strlen(text)));
#else
  pq_sendcountedtext(out, text, static_cast<int>(strlen(text)), false);
#endif
}

// The caller holds SyncRepLock.
inline int CountSyncWaiters() {
  int waiters = 0;
  for (const auto& queue : WalSndCtl->SyncRepQueue) {
#if PG_VERSION_NUM >= 160000
    const auto* head = &queue.head;
#else
    const auto* head = &queue;
#endif
    for (const auto* link = head->next; link != head; link = link->next) {
      ++waiters;
    }
  }
  return waiters;
}

}  // namespace pgquorum::compat
