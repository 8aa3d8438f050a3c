// A pass over all tables that stamps the words of old transactions, so that the beginning of each
// transaction table can be given back. docs/design/0047-fusion-space.md says what its caller must
// wait for.
#pragma once

#include <cstdint>
#include <map>
#include <utility>
#include <vector>

#include "cachefusion/storage/storage.h"
#include "cachefusion/tx/visibility.h"

namespace pgquorum::fusion {

// By instance: the transactions with smaller numbers are old.
using FreezeLimits = std::map<InstanceId, uint64_t>;

class Freezer {
 public:
  struct Progress {
    std::size_t segments_left = 0;
    uint64_t pages_read = 0;
    uint64_t pages_stamped = 0;
    bool in_segment = false;
  };

  // All old transactions have ended.
  Freezer(Storage& storage, Transactions& transactions, Visibility& visibility, FreezeLimits limits)
      : storage_(storage),
        transactions_(transactions),
        visibility_(visibility),
        limits_(std::move(limits)) {}

  // Lists the segments that have files.
  Status Begin();
  // A few pages. False: the pass is complete, and durable.
  Result<bool> Step();
  // Gives back the old entries, but none from `resolved` on, which a recovery would look at.
  Status Truncate(const FreezeLimits& resolved);

  Progress progress() const { return {segments_.size(), pages_read_, pages_stamped_, block_ != 0}; }

 private:
  // 0 for an index, and for a segment that is gone or going.
  Result<uint32_t> TableBlocks(uint64_t segment);
  Result<std::vector<TxWord>> OldWordsOn(const PageGuard& guard);
  bool IsOld(TxWord word) const;
  Status Freeze(PageId page);

  Storage& storage_;
  Transactions& transactions_;
  Visibility& visibility_;
  FreezeLimits limits_;
  std::vector<uint64_t> segments_;  // the last is the current one
  uint32_t block_ = 0;
  ScanFrames frames_ = {};
  ForwardScan forward_;
  uint64_t pages_read_ = 0;
  uint64_t pages_stamped_ = 0;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
