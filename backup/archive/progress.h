// How far the WAL archive reaches: a record in the cluster state, written by the primary.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "backup/archive/wal_file.h"
#include "cluster/failover/records.h"

namespace pgquorum::archive {

inline constexpr char kRecordSpace[] = "archive";
inline constexpr char kProgressKey[] = "progress";
inline constexpr char kAcknowledgedKey[] = "acknowledged_gap";  // a Gap::serial, in decimal

// Segments that were given up.
struct Gap {
  enum class Reason : uint8_t { kHoldExceeded = 1, kWalLost = 2 };
  Lsn start;
  Lsn end;
  Reason reason = Reason::kHoldExceeded;
  uint64_t serial = 0;  // rises with every new or extended gap
  int64_t recorded_us = 0;
  bool operator==(const Gap&) const = default;
};

struct Progress {
  static constexpr std::size_t kMaxAncestors = 16;
  static constexpr std::size_t kMaxGaps = 8;
  static constexpr std::size_t kMaxProblemBytes = 255;

  // The record says nothing of history files up to this timeline and of segments below this LSN.
  failover::Position origin;
  // The history that the archive follows, with its newest ancestors only. `end` is the archived
  // position, always the start of a segment.
  History history;
  Timeline history_files;  // archived up to this timeline
  std::string last_file;
  int64_t last_archived_us = 0;
  std::string problem;    // empty: none
  std::vector<Gap> gaps;  // oldest first
  uint64_t gap_serial = 0;
  Lsn fetch_until;  // the end of the last unarchived segment that the primary lacks; zero: none

  bool operator==(const Progress&) const = default;
  Lsn position() const { return history.end; }

  // Moves to the history of a new primary. The position falls back to the segment of the fork.
  void Follow(const History& next, uint64_t segment_size);
  // Moves the position to `end` and records the gap.
  void SkipTo(Lsn end, Gap::Reason reason, int64_t unix_us);
};

std::string Encode(const Progress& progress);
std::optional<Progress> DecodeProgress(std::string_view bytes);

std::optional<Progress> ReadProgress(const failover::RecordStore& records);
// Gaps up to this serial were acknowledged.
uint64_t ReadAcknowledgedGap(const failover::RecordStore& records);

// The oldest WAL that a node whose WAL ends at `end` keeps for the archive. `max_hold` 0: no limit.
Lsn HoldFrom(Lsn position, Lsn end, uint64_t max_hold, uint64_t segment_size);

}  // namespace pgquorum::archive

#include "base/pure.h"
