// The records that a recovery can stop at, from the output of pg_waldump.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "backup/catalog.h"

namespace pgquorum::backup {

struct WalEvent {
  enum class Kind : uint8_t { kOther, kCommit, kAbort, kRestorePoint, kFusionCut };
  Kind kind = Kind::kOther;
  Lsn lsn;  // where the record begins
  uint32_t xid = 0;
  std::string time;  // of a commit, abort or cut: "2001-02-03 04:05:06.000007", which sorts as text
  std::string name;  // of a restore point
  uint32_t dropped_files = 0;  // of tables and indexes that the commit drops, truncates or rewrites
  Lsn cut = {};                // the moment of a cut, which lies before its record
  Lsn chain = {};              // since which the cuts follow each other without a gap
  bool operator==(const WalEvent&) const = default;
};

// pg_waldump ran in UTC, for the resource managers Transaction and XLOG.
std::vector<WalEvent> ParseWalDump(std::string_view output);

}  // namespace pgquorum::backup

#include "base/pure.h"
