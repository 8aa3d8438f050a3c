// The blocks that the consensus worker hands to prewarm workers, one worker for each database in
// turn. It lives in dynamic shared memory: this header, and then the blocks.
#pragma once

#include <atomic>
#include <cstdint>
#include <span>

#include "cluster/policy/cache_policy.h"

namespace pgquorum::shared {

struct PrewarmBatch {
  uint32_t count = 0;
  uint32_t database = 0;  // of the worker that runs
  std::atomic<uint32_t> loaded = 0;
  std::atomic<bool> cancelled = false;

  std::span<caches::Block> blocks() { return {reinterpret_cast<caches::Block*>(this + 1), count}; }
};
static_assert(sizeof(PrewarmBatch) % alignof(caches::Block) == 0);

}  // namespace pgquorum::shared
