// Logical decoding on a primary reads only WAL that a failover keeps, so no consumer runs ahead.
//
// PostgreSQL has no hook between reading a record and decoding it, but it calls the decoders
// through the table of resource managers. Replacing them there covers walsenders and the SQL
// functions alike, and also the positions that keepalive messages report.
#include "pgcommon/pg.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "miscadmin.h"
#include "replication/decode.h"
#include "storage/latch.h"
#include "utils/wait_event.h"
}

#include <algorithm>
#include <array>
#include <utility>

#include "extension/member/commit_gate.h"
#include "extension/hooks/hooks.h"
#include "pgcommon/quorum_flush.h"
#include "pgcommon/shmem.h"

namespace pgquorum::hooks {
namespace {

// Long enough for a new primary to settle, or for a late lease to be renewed.
constexpr uint64_t kClosedGateTimeoutNs = 2'000'000'000;
constexpr int64_t kLongestPollMs = 16;

std::array<decltype(RmgrData::rm_decode), RM_MAX_ID + 1> g_decoders;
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

void Decode(LogicalDecodingContext* context, XLogRecordBuffer* record) {
  if (RecoveryInProgress()) {
    WarnOfStandbyDecoding();
  } else if (record->endptr > g_confirmed &&
             strcmp(NameStr(context->slot->data.plugin), "pgquorum_replication") != 0) {
    AwaitQuorum(record->endptr);  // multi-master's decoder limits its reading itself
  }
  if (const auto decoder = g_decoders[XLogRecGetRmid(record->record)]) {
    decoder(context, record);
  } else {
    // What LogicalDecodingProcessRecord() does where there is no decoder.
    ReorderBufferProcessXid(context->reorder, XLogRecGetXid(record->record), record->origptr);
  }
}

}  // namespace

void InstallDecodingGate() {
  for (int id = 0; id <= RM_MAX_ID; ++id) {
    if (RmgrIdExists(static_cast<RmgrId>(id))) {
      g_decoders[static_cast<std::size_t>(id)] = RmgrTable[id].rm_decode;
      RmgrTable[id].rm_decode = Decode;
    }
  }
}

}  // namespace pgquorum::hooks
