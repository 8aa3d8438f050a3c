// What the archive policy asks of the process that archives, and the answers.
#pragma once

#include <cstdint>

namespace pgquorum::archive {

// Begins each warning about the archive in a node's health.
inline constexpr char kWarningPrefix[] = "WAL archive: ";

// The application_name of a primary that copies segments from another member.
inline constexpr char kFetchApplication[] = "pgquorum archiver";

enum class TaskKind : uint8_t {
  kWait = 0,
  kRelease,    // the offered file is dealt with
  kPush,       // archive a file of pg_wal
  kPushEmpty,  // archive an empty history file, for a timeline id outside the history
  kFetch,      // copy a segment from another member into pg_wal
};

enum class Outcome : uint8_t {
  kDone = 0,
  kFailed,
  kMissing,  // kPush: pg_wal has no such segment
};

}  // namespace pgquorum::archive

#include "base/pure.h"
