// A subscription tells its publisher only of progress that a failover keeps.
//
// The publisher never again sends what was confirmed, and PostgreSQL's workers confirm whatever
// their own server has flushed. Making each commit wait for the quorum would cost a round trip a
// transaction, and would miss COMMIT PREPARED, for which the workers call no hook. So their
// messages wait instead. All of them go through libpqwalreceiver's table of functions; a parallel
// apply worker has no connection, and its leader confirms for it.
#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "replication/logicalworker.h"
#include "replication/origin.h"
#include "replication/walreceiver.h"
#include "storage/latch.h"
#include "utils/wait_event.h"
}

#include <algorithm>

#include "extension/hooks/wal_receiver.h"
#include "extension/member/commit_gate.h"
#include "extension/member/subscriber_gate.h"
#include "pgcommon/quorum_flush.h"

namespace pgquorum::member {
namespace {

constexpr int64_t kLongestQuorumPollMs = 16;

const WalReceiverFunctionsType* g_next_functions = nullptr;

// No timeout: an error would trigger disable_on_error, and a shutdown ends these workers first.
// The latch is left alone, for it carries the wake-ups of the other workers.
void AwaitFlushedWalAtQuorum() {
  const XLogRecPtr flushed = GetFlushRecPtr(nullptr);
  for (int64_t poll_ms = 1; pg::QuorumFlushLsn(flushed) < flushed || !commit_gate::IsOpen();
       poll_ms = std::min(2 * poll_ms, kLongestQuorumPollMs)) {
    CHECK_FOR_INTERRUPTS();
    WaitLatch(nullptr, WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, poll_ms, WAIT_EVENT_SYNC_REP);
  }
}

// Includes the unflushed commits of an earlier worker.
void AwaitOriginAtQuorum() {
  if (replorigin_session_origin != InvalidRepOriginId) {
    replorigin_session_get_progress(/*flush=*/true);
  }
  AwaitFlushedWalAtQuorum();
}

// Whether it is a standby status update with a new flush position. Other messages count as one.
bool ConfirmsMore(const char* message, int size) {
  static XLogRecPtr confirmed = InvalidXLogRecPtr;
  StringInfoData in = {const_cast<char*>(message), size, size, 0};
  if (pq_getmsgbyte(&in) != 'r') {
    return true;
  }
  pq_getmsgint64(&in);  // the write position
  const auto flushed = static_cast<XLogRecPtr>(pq_getmsgint64(&in));
  return std::exchange(confirmed, flushed) != flushed;
}

void SendToPublisher(WalReceiverConn* connection, const char* message, int size) {
  if (IsLogicalWorker() && ConfirmsMore(message, size)) {
    AwaitFlushedWalAtQuorum();
  }
  (g_next_functions->walrcv_send)(connection, message, size);
}

// A worker takes the position at which it starts as flushed.
bool StartStreaming(WalReceiverConn* connection, const WalRcvStreamOptions* options) {
  if (IsLogicalWorker()) {
    AwaitOriginAtQuorum();
  }
  return (g_next_functions->walrcv_startstreaming)(connection, options);
}

// Table synchronization drops its slot, and only then commits that it has finished.
WalRcvExecResult* ExecuteAtPublisher(WalReceiverConn* connection, const char* query, int columns,
                                     const Oid* types) {
  if (IsLogicalWorker()) {
    AwaitOriginAtQuorum();
    ForceSyncCommit();
  }
  return (g_next_functions->walrcv_exec)(connection, query, columns, types);
}

}  // namespace

void InstallSubscriberGate() {
  g_next_functions = hooks::ChangeWalReceiver([](WalReceiverFunctionsType& functions) {
    functions.walrcv_send = SendToPublisher;
    functions.walrcv_startstreaming = StartStreaming;
    functions.walrcv_exec = ExecuteAtPublisher;
  });
}

}  // namespace pgquorum::member
