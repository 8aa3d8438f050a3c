#include "cachefusion/table/vacuum_scan.h"

#include <algorithm>

#include "base/pure.h"

namespace pgquorum::fusion {

bool VacuumScan::Visits(uint32_t block) const {
  return block < blocks_ && SegmentSpace::HoldsRows(block) && !marked_.Has(block);
}

Result<bool> VacuumScan::Next() {
  while (++block_ < blocks_) {
    if (Visits(block_)) {
      run_.end = std::max(run_.end, block_);
      while (Visits(run_.end)) {
        ++run_.end;
      }
      storage_.pages().ReadAhead({segment_, block_}, run_, nullptr);
      return true;
    }
    if (skips_ && !SegmentSpace::HoldsRows(block_)) {
      const Result<MarkedPages> marked = VisibilityMap(storage_, segment_).Read(block_);
      if (!marked.ok()) {
        return marked.status();
      }
      marked_ = marked.value();
      skipped_rows_ += marked_.rows;
    }
  }
  return false;
}

}  // namespace pgquorum::fusion
