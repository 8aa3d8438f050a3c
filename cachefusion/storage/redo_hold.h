// The file `shipped`: how far the primary has copied each redo thread into its WAL
// (docs/design/0052-fusion-archive.md). While it exists, later redo is kept.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "base/status.h"
#include "base/storage/file.h"
#include "cachefusion/types.h"

namespace pgquorum::fusion {

inline constexpr char kRedoHoldName[] = "shipped";
// Of one thread. Beyond it redo is removed anyway, and the chain of cuts begins anew.
inline constexpr uint64_t kMaxHeldRedoBytes = uint64_t{16} << 30;

struct RedoHold {
  uint64_t chain = 0;  // ClusterCut::chain; 0: there is no cut yet, and all redo is kept
  uint32_t timeline = 0;
  uint64_t wal_end = 0;  // of the last cut's record
  Incarnation last;      // later threads are kept whole
  std::map<Incarnation, RedoAddress> ends;

  // UINT64_MAX if none of the thread is needed.
  RedoAddress NeededFrom(Incarnation thread) const;
};

// kErrFileMissing, kErrDamaged.
Result<RedoHold> ReadRedoHold(FileSystem& fs, const std::string& directory);
Status WriteRedoHold(FileSystem& fs, const std::string& directory, const RedoHold& hold);
// A missing file needs no redo, and an unreadable one all.
RedoHold RedoHoldInForce(FileSystem& fs, const std::string& directory);

}  // namespace pgquorum::fusion

#include "base/pure.h"
