// The metrics of a shard group's commit barrier (extension/sharding/shard/barrier.h).
#pragma once

#include <atomic>

#include "pgcommon/attach.h"

namespace pgquorum::sharding {

struct BarrierCounters {
  std::atomic<int64_t> waits;
  std::atomic<int64_t> waited_us;
};

inline BarrierCounters& SharedBarrierCounters() {
  static BarrierCounters* counters = nullptr;
  if (counters == nullptr) {
    counters = shmem::AttachOrCreate<BarrierCounters>(
        "pgquorum commit barrier counters", sizeof(BarrierCounters), [](BarrierCounters&) {});
  }
  return *counters;
}

}  // namespace pgquorum::sharding
