#include "extension/member/commit_order.h"

#include "pgcommon/router_memory.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
}

#include <utility>

namespace pgquorum::member::commit_order {
namespace {

bool g_commit_begun = false;
bool g_commit_is_async = false;

}  // namespace

void BeginCommit() {
  if (g_commit_begun || !IsUnderPostmaster || RecoveryInProgress()) {
    return;
  }
  shmem::OwnRouterSlot().commit_from = GetFlushRecPtr(nullptr);
  g_commit_begun = true;
  g_commit_is_async = synchronous_commit == SYNCHRONOUS_COMMIT_OFF;
  if (g_commit_is_async) {
    ++shmem::RouterMemory().async_commits;
  }
}

void EndCommit() {
  if (!std::exchange(g_commit_begun, false)) {
    return;
  }
  shmem::OwnRouterSlot().commit_from = 0;
  if (g_commit_is_async) {
    std::atomic<uint64_t>& end = shmem::RouterMemory().async_commit_end;
    for (uint64_t known = end;
         known < XactLastCommitEnd && !end.compare_exchange_weak(known, XactLastCommitEnd);) {
    }
    --shmem::RouterMemory().async_commits;
  }
}

}  // namespace pgquorum::member::commit_order
