#include "extension/fusion/engine/ended_count.h"

#include <algorithm>
#include <atomic>

#include "extension/fusion/engine/horizon.h"
#include "pgcommon/pg.h"

extern "C" {
#include "access/transam.h"
#include "access/twophase.h"
#include "access/xact.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "utils/snapshot.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::fusion::server {
namespace {

constexpr EndedCount kNoSnapshot = UINT64_MAX;

// GetSnapshotData() allocates its arrays once and keeps them.
SnapshotData g_at_commit;
EndedCount g_ended_at_commit = 0;
uint64_t g_completions_at_commit = 0;  // PostgreSQL's own counter when that was computed

uint64_t Widen(TransactionId id) {
  const uint64_t next = std::atomic_ref(compat::TransactionVariables().nextXid.value).load();
  return next + static_cast<uint64_t>(static_cast<int32_t>(id - static_cast<TransactionId>(next)));
}

// `own`: a running transaction that the snapshot may have left out.
EndedCount Count(SnapshotData* snapshot, TransactionId own) {
  TransactionId* begin = snapshot->xip;
  TransactionId* end = begin + snapshot->xcnt;
  uint64_t running = snapshot->xcnt;
  // A transaction in the middle of PREPARE is listed twice. The list's order means nothing.
  if (max_prepared_xacts > 0) {
    std::sort(begin, end);
    for (uint32_t i = 1; i < snapshot->xcnt; ++i) {
      running -= begin[i] == begin[i - 1] ? 1 : 0;
    }
  }
  if (TransactionIdIsValid(own) && TransactionIdPrecedes(own, snapshot->xmax) &&
      std::find(begin, end, own) == end) {
    ++running;
  }
  return Widen(snapshot->xmax) - running;
}

// Every transaction below a snapshot's xmin has ended, so its count is at least that.
EndedCount OldestOf(PGPROC& process) {
  const TransactionId xmin = std::atomic_ref(process.xmin).load();
  return TransactionIdIsValid(xmin) ? Widen(xmin) : kNoSnapshot;
}

}  // namespace

EndedCount EndedIn(SnapshotData* snapshot) {
  return Count(snapshot, GetTopTransactionIdIfAny());
}

EndedCount OldestEndedHere() {
  return OldestOf(*MyProc);
}

EndedCount OldestEndedAnywhere() {
  EndedCount oldest = kNoSnapshot;
  const uint32_t processes = compat::ProcessSlots();
  for (uint32_t i = 0; i < processes; ++i) {
    PGPROC& process = ProcGlobal->allProcs[i];
    const EndedCount ended = OldestOf(process);
    // VACUUM and the WAL senders of standbys keep an xmin for long and run no queries with it.
    if (ended < oldest && OidIsValid(process.databaseId) && SharesHorizon(i) &&
        (process.statusFlags & (PROC_IN_VACUUM | PROC_IS_AUTOVACUUM)) == 0) {
      oldest = ended;
    }
  }
  return oldest;
}

void PrepareEndedAtCommit() {
  if (g_at_commit.subxip == nullptr) {
    GetSnapshotData(&g_at_commit);
  }
}

EndedCount EndedAtCommit() {
  if (std::atomic_ref(compat::TransactionVariables().xactCompletionCount).load() !=
      g_completions_at_commit) {
    GetSnapshotData(&g_at_commit);
    MyProc->xmin = InvalidTransactionId;  // the commit had cleared it, and nothing else would
    g_completions_at_commit = g_at_commit.snapXactCompletionCount;
    g_ended_at_commit = Count(&g_at_commit, InvalidTransactionId);
  }
  return g_ended_at_commit;
}

}  // namespace pgquorum::fusion::server
