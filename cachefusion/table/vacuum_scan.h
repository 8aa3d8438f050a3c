// The blocks that a vacuum has to visit, in ascending order. Neighbors are read together.
#pragma once

#include "cachefusion/table/visibility_map.h"

namespace pgquorum::fusion {

class VacuumScan {
 public:
  // `skips`: all-visible blocks are left out.
  VacuumScan(Storage& storage, uint64_t segment, uint32_t blocks, bool skips)
      : storage_(storage), segment_(segment), blocks_(blocks), skips_(skips) {}

  // False at the end. The caller holds no latch.
  Result<bool> Next();
  uint32_t block() const { return block_; }
  // At the end: on the blocks that were left out.
  uint64_t skipped_rows() const { return skipped_rows_; }

 private:
  bool Visits(uint32_t block) const;

  Storage& storage_;
  uint64_t segment_;
  uint32_t blocks_;
  bool skips_;
  uint32_t block_ = 0;
  uint64_t skipped_rows_ = 0;
  MarkedPages marked_;  // of the map before `block_`
  ForwardScan run_ = {.mode = BlockMode::kExclusive};
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
