// The records that a recovery can stop at.
#pragma once

#include <cstdint>
#include <set>
#include <string>

#include "backup/wal_records.h"

namespace pgquorum::backup {

struct WalEvent {
  enum class Kind : uint8_t { kOther, kCommit, kAbort, kPrepare, kRestorePoint, kFusionCut };
  Kind kind = Kind::kOther;
  Lsn lsn;  // where the record begins
  uint32_t xid = 0;
  int64_t time_us = 0;    // since 1970; zero for kOther
  std::string name = {};  // of a restore point
  // Of tables and indexes that the commit drops, truncates or rewrites. A database counts as one.
  uint32_t dropped_files = 0;
  Lsn cut = {};    // the moment of a cut, which lies before its record
  Lsn chain = {};  // since which the cuts follow each other without a gap
  bool operator==(const WalEvent&) const = default;

  bool ends_transaction() const { return kind == Kind::kCommit || kind == Kind::kAbort; }
};

class EventDecoder {
 public:
  // Records in their order. It knows nothing of cuts.
  WalEvent Decode(const WalRecord& record);

 private:
  std::set<uint32_t> dropping_;  // open transactions that have removed a database
};

}  // namespace pgquorum::backup

#include "base/pure.h"
