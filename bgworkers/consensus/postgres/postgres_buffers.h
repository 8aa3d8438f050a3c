// Shared buffers, for prewarming. Descriptors are read without their locks, and nothing here waits
// or pins: every result is only a hint.
#pragma once

#include <cstdint>
#include <set>
#include <vector>

#include "base/status.h"
#include "bgworkers/consensus/postgres/postgres_helper.h"
#include "cluster/policy/cache_policy.h"

struct dsm_segment;

namespace pgquorum::shared {
struct PrewarmBatch;
}

namespace pgquorum::consensus {

uint32_t BufferCount();

caches::Slice ListHotBlocks(uint32_t first_buffer);

// From a sample, so it changes when a noticeable part of the hot blocks does.
uint32_t HotBlocksFingerprint();

// From a sample.
uint32_t EstimateSpareBuffers();

// Also saves a block that is there from the clock sweep's next pass.
caches::Residence KeepBlock(const caches::Block& block);

// Runs the prewarm workers (extension/member/prewarm_worker.cpp), one at a time.
class BlockLoader {
 public:
  // `blocks` is not empty. Precondition: !running().
  Status Start(const std::vector<caches::Block>& blocks);
  // Starts the next worker when the last has ended. An error ends the work.
  Status Continue();
  // Does not wait: the worker ends after its present blocks.
  void Stop();

  bool running() const { return segment_ != nullptr; }
  // Since Start().
  uint32_t loaded() const { return loaded_; }

 private:
  shared::PrewarmBatch& batch() const;

  dsm_segment* segment_ = nullptr;
  HelperProcess worker_;
  std::set<uint32_t> databases_;  // that wait for their worker
  uint32_t loaded_ = 0;
};

}  // namespace pgquorum::consensus
