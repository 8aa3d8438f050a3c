// The part of compat.h about the place in a snapshot that holds its fusion commit number.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "utils/snapmgr.h"
}

namespace pgquorum::compat {

#if PG_VERSION_NUM >= 180000

// `vistest` and `speculativeToken` serve other kinds of snapshots, and are copied with an MVCC one.
// But the server does not clear them in a static snapshot that it takes anew, and leaves them
// undefined in one that it restores for parallel work.
inline constexpr bool kServerMaintainsSnapshotNumber = false;
inline constexpr uint32 kNumberedToken = 0x9E37'79B9;

inline uint64_t SnapshotNumber(const SnapshotData* snapshot) {
  return snapshot->speculativeToken == kNumberedToken
             ? reinterpret_cast<uint64_t>(snapshot->vistest)
             : 0;
}
inline void SetSnapshotNumber(SnapshotData* snapshot, uint64_t number) {
  static_assert(sizeof(void*) == sizeof(number));
  snapshot->speculativeToken = kNumberedToken;
  snapshot->vistest = reinterpret_cast<GlobalVisState*>(number);
}

#else

// `lsn` belongs to old_snapshot_threshold. Without that, nobody uses it, it is copied and sent to
// parallel workers with the snapshot, and every new snapshot begins with 0.
inline constexpr bool kServerMaintainsSnapshotNumber = true;

inline uint64_t SnapshotNumber(const SnapshotData* snapshot) {
  return snapshot->lsn;
}
inline void SetSnapshotNumber(SnapshotData* snapshot, uint64_t number) {
  snapshot->lsn = number;
}

#endif

inline bool HasOldSnapshotThreshold() {
#if PG_VERSION_NUM >= 170000
  return false;
#else
  return old_snapshot_threshold >= 0;
#endif
}

}  // namespace pgquorum::compat
