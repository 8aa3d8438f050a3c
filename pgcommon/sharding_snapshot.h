// What distributed tables note in a statement's snapshot. The queries of STABLE functions get the
// same object. PostgreSQL sets this field to 0 in each copy, and reads it only in others.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "utils/snapmgr.h"
}

namespace pgquorum::sharding {

// Any other note is the number of a snapshot at the groups, which all its queries share.
inline constexpr uint64 kUnread = 0;
inline constexpr uint64 kUnreadWithFunction = UINT64_MAX - 1;  // that reads ordinary tables
inline constexpr uint64 kReadAlready = UINT64_MAX;

inline uint64 NoteOf(const SnapshotData* snapshot) {
  return snapshot != nullptr && snapshot->copied && snapshot->snapshot_type == SNAPSHOT_MVCC
             ? snapshot->snapXactCompletionCount
             : kReadAlready;
}

// Then it can still be moved to a later time.
inline bool IsUnread(const SnapshotData* snapshot) {
  return NoteOf(snapshot) == kUnread || NoteOf(snapshot) == kUnreadWithFunction;
}

inline void SetNote(Snapshot snapshot, uint64 note) {
  snapshot->snapXactCompletionCount = note;
}

inline void NoteIfUnread(Snapshot snapshot, uint64 note) {
  if (IsUnread(snapshot)) {
    SetNote(snapshot, note);
  }
}

}  // namespace pgquorum::sharding
