// Logical decoding on a primary reads only WAL that a failover keeps, so no consumer runs ahead.
#include "pgcommon/pg.h"

extern "C" {
#include "access/xlog.h"
#include "miscadmin.h"
#include "replication/decode.h"
#include "storage/latch.h"
#include "utils/wait_event.h"
}

#include <algorithm>
#include <utility>

#include "extension/member/commit_gate.h"
#include "extension/member/decoding_gate.h"
#include "pgcommon/quorum_flush.h"
#include "pgcommon/shmem.h"

namespace pgquorum::member {
namespace {

// Long enough for a new primary to settle, or for a late lease to be renewed.
constexpr uint64_t kClosedGateTimeoutNs = 2'000'000'000;
constexpr int64_t kLongestPollMs = 16;

XLogRecPtr g_confirmed = InvalidXLogRecPtr;

void AwaitQuorum(XLogRecPtr lsn) {
  uint64_t open_at = shmem::BootTimeNs();
  for (int64_t poll_ms = 1;; poll_ms = std::min(2 * poll_ms, kLongestPollMs)) {
    const XLogRecPtr confirmed = pg::QuorumFlushLsn(GetFlushRecPtr(nullptr));
    if (commit_gate::IsOpen()) {
      g_confirmed = confirmed;
      if (lsn <= confirmed) {
        return;
      }
      open_at = shmem::BootTimeNs();
    } else if (shmem::BootTimeNs() - open_at > kClosedGateTimeoutNs) {
      // A shutdown waits for walsenders, so they must not wait for ever.
      ereport(ERROR, (errcode(ERRCODE_CANNOT_CONNECT_NOW),
                      errmsg("logical decoding cannot continue on this node"),
                      errdetail("It cannot commit now, so a failover could discard its WAL."),
                      errhint("Connect to the cluster's primary again.")));
    }
    CHECK_FOR_INTERRUPTS();
    WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, poll_ms, PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
  }
}

// A standby does not know which part of its WAL a quorum has.
void WarnOfStandbyDecoding() {
  static bool warned = false;
  if (!std::exchange(warned, true)) {
    ereport(WARNING,
            (errmsg("logical decoding on a standby can return changes that a failover discards"),
             errhint("Decode on the primary, and name the slot in pgquorum.failover_slots.")));
  }
}

}  // namespace

void GateDecoding(LogicalDecodingContext* context, XLogRecordBuffer* record) {
  if (RecoveryInProgress()) {
    WarnOfStandbyDecoding();
  } else if (record->endptr > g_confirmed &&
             strcmp(NameStr(context->slot->data.plugin), "pgquorum_replication") != 0) {
    AwaitQuorum(record->endptr);  // multi-master's decoder limits its reading itself
  }
}

}  // namespace pgquorum::member
