// Names of the files in pg_wal.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "cluster/failover/ids.h"

namespace pgquorum::archive {

using failover::History;
using failover::Lsn;
using failover::Timeline;

struct WalFile {
  enum class Kind : uint8_t { kOther, kSegment, kPartial, kBackupLabel, kHistory };
  Kind kind = Kind::kOther;
  Timeline timeline;
  Lsn start;  // of the segment; for a backup history file, of the backup
};

WalFile ParseWalFile(std::string_view name, uint64_t segment_size);

std::string HistoryFileName(Timeline timeline);

// The file of the segment that contains `lsn`. A segment in which timelines fork has one file for
// each; only that of the timeline on which the segment ends is complete.
std::string SegmentFileName(const History& history, Lsn lsn, uint64_t segment_size);

inline Lsn SegmentStart(Lsn lsn, uint64_t segment_size) {
  return lsn - lsn.value() % segment_size;
}

}  // namespace pgquorum::archive

#include "base/pure.h"
