// The coordinator's locks. pg_locks shows them as objects of pg_am, with the kind in objsubid.
#pragma once

#include "extension/sharding/nodes.h"

extern "C" {
#include "catalog/pg_am.h"
#include "storage/lmgr.h"
#include "utils/inval.h"
}

namespace pgquorum::sharding {

enum class LockKind : uint16 {
  kChunk = 1,  // shared by a transaction that uses the chunk; a move excludes them for its switch
  kAllChunks = 2,    // the same for a transaction that uses many
  kCommit = 3,       // CommitHost::SetCommitLock
  kRunning = 4,      // CommitHost::SetRunning
  kAnyCommit = 5,    // shared by the commits of all databases; a restore point excludes them
  kCommitLane = 32,  // session/commit_lanes.h
  kBranch = 33,      // at a group: shard/branches.h
  // 16 is kCatalogChangeLock.
  kAdmitted = 17,  // at a group: AdmissionHost::SetAdmitted
};

inline LOCKTAG TagOf(LockKind kind, uint32 number = 0) {
  LOCKTAG tag;
  const Oid database = kind == LockKind::kAnyCommit ? InvalidOid : MyDatabaseId;
  SET_LOCKTAG_OBJECT(tag, database, AccessMethodRelationId, number, static_cast<uint16>(kind));
  return tag;
}

// Two transactions that share a tag would hide each other's branches, so it has all 64 bits.
inline LOCKTAG RunningTag(uint64 transaction) {
  LOCKTAG tag = TagOf(LockKind::kRunning, static_cast<uint32>(transaction));
  tag.locktag_field1 = static_cast<uint32>(transaction >> 32);
  return tag;
}

inline void SetLock(const LOCKTAG& tag, LOCKMODE mode, bool held) {
  if (compat::HoldsLock(tag, mode) != held) {
    if (held) {
      static_cast<void>(LockAcquire(&tag, mode, false, false));
    } else {
      static_cast<void>(LockRelease(&tag, mode, false));
    }
  }
}

// Keeps chunks where they are until the transaction ends.
inline void PinChunks(LockKind kind, int chunk = 0) {
  const LOCKTAG tag = TagOf(kind, static_cast<uint32>(chunk));
  if (!compat::HoldsLock(TagOf(LockKind::kAllChunks), AccessShareLock) &&
      !compat::HoldsLock(tag, AccessShareLock)) {
    ForTransaction([&] { LockAcquire(&tag, AccessShareLock, false, false); });
    AcceptInvalidationMessages();
  }
}

}  // namespace pgquorum::sharding
