// Paces the base backup of a follower for which system.rebalance_data() has named a strategy.
#pragma once

#include "pgcommon/sharding_memory.h"
#include "pgcommon/compat.h"
#include "pgcommon/shmem.h"

extern "C" {
#include "utils/wait_event.h"
}

namespace pgquorum::member {

// Before each message to another member.
inline void PaceCopy() {
  constexpr long kSliceMs = 10;
  static uint64_t slice_end_ns = 0;
  if (MyWalSnd == nullptr || MyWalSnd->state != WALSNDSTATE_BACKUP) {
    return;
  }
  if (const int percent = sharding::Shared().copy_percent;
      percent > 0 && shmem::BootTimeNs() >= slice_end_ns) {
    WaitLatch(nullptr, WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kSliceMs * (100 - percent) / percent,
              WAIT_EVENT_BASE_BACKUP_THROTTLE);
    slice_end_ns = shmem::BootTimeNs() + kSliceMs * 1'000'000;
  }
}

}  // namespace pgquorum::member
