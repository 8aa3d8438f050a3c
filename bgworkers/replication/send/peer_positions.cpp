#include "bgworkers/replication/send/peer_positions.h"

#include <cstdlib>

extern "C" {
#include "access/xlog.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "replication/message.h"
#include "replication/slot.h"
#include "storage/latch.h"
#include "storage/lwlock.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "storage/spin.h"
#include "utils/builtins.h"
#include "utils/pg_lsn.h"
#include "utils/wait_event.h"
}

#include "bgworkers/replication/send/output_plugin.h"
#include "pgcommon/stopwatch.h"
#include "pgcommon/compat_replication.h"

namespace pgquorum::replication::server {

namespace {

constexpr long kDecoderLookMs = 20;
constexpr long kDecoderPatienceMs = 30'000;

void Wake(int pid) {
  PGPROC* process = pid == 0 ? nullptr : BackendPidGetProc(pid);
  if (process != nullptr) {
    SetLatch(&process->procLatch);
  }
}

// Null when there is none yet.
ReplicationSlot* DecoderSlot() {
  char name[NAMEDATALEN];
  DecoderSlotName(name);
  return SearchNamedReplicationSlot(name, true);
}

// Nothing decodes from a peer's slot, so the field is free, and it is saved with the slot.
XLogRecPtr& Since(ReplicationSlot* slot) {
  return slot->data.two_phase_at;
}

// Another free one. It is not saved: 0 after a start of the server.
XLogRecPtr& ReliesOn(ReplicationSlot* slot) {
  return slot->candidate_restart_lsn;
}

// 0: nothing is kept.
XLogRecPtr KeptBehind(ReplicationSlot* slot) {
  SpinLockAcquire(&slot->mutex);
  XLogRecPtr kept = Max(slot->data.confirmed_flush, Since(slot));
  bool parked = compat::IsInvalidated(*slot);
  SpinLockRelease(&slot->mutex);
  return parked ? InvalidXLogRecPtr : kept;
}

// What the log has before that is not decoded, so no position there can be given to anybody.
void AwaitDecoder() {
  Stopwatch waited = Stopwatch::Started();
  for (ReplicationSlot* slot = DecoderSlot(); slot == nullptr || KeptBehind(slot) == 0;
       slot = DecoderSlot()) {
    if (waited.HasRun(kDecoderPatienceMs)) {
      ereport(ERROR,
              (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
               errmsg("this site does not capture its changes yet"),
               errdetail("Its decoder waits for transactions that began before it did."),
               errhint("Look for old transactions in pg_stat_activity, and for the decoder's "
                       "messages in the server's log.")));
    }
    WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kDecoderLookMs,
              PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
    CHECK_FOR_INTERRUPTS();
  }
}

// Changes from here on are kept for the peer: the slot is there before its position is taken.
XLogRecPtr MakePosition(const char* name) {
  compat::CreateSlot(name, true, RS_EPHEMERAL);
  SpinLockAcquire(&MyReplicationSlot->mutex);
  namestrcpy(&MyReplicationSlot->data.plugin, "pgquorum_replication");
  SpinLockRelease(&MyReplicationSlot->mutex);
  // On disk: were the log's end lost in a crash, others' changes would take its place.
  XLogRecPtr position = compat::LogMessage(kBarrierPrefix, "", 0, false);
  XLogFlush(position);
  SpinLockAcquire(&MyReplicationSlot->mutex);
  Since(MyReplicationSlot) = position;
  SpinLockRelease(&MyReplicationSlot->mutex);
  MovePosition(kNothingApplied, kNothingApplied);
  ReplicationSlotPersist();
  ReplicationSlotRelease();
  return position;
}

}  // namespace

char* LsnText(XLogRecPtr position) {
  return psprintf("%X/%X", static_cast<uint32_t>(position >> 32), static_cast<uint32_t>(position));
}

void DecoderSlotName(char* name) {
  snprintf(name, NAMEDATALEN, "pgquorum_decoder_%u", MyDatabaseId);
}

void PeerSlotName(uint16_t site, char* name) {
  snprintf(name, NAMEDATALEN, "pgquorum_%u_%u", MyDatabaseId, site);
}

int PeerPositions(PeerPosition (&peers)[kMaxPeers]) {
  char prefix[NAMEDATALEN];
  auto length = static_cast<Size>(snprintf(prefix, sizeof(prefix), "pgquorum_%u_", MyDatabaseId));
  int count = 0;
  LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
  for (int i = 0; i < max_replication_slots && count < kMaxPeers; ++i) {
    ReplicationSlot* slot = &ReplicationSlotCtl->replication_slots[i];
    if (!slot->in_use || strncmp(NameStr(slot->data.name), prefix, length) != 0) {
      continue;
    }
    SpinLockAcquire(&slot->mutex);
    if (!compat::IsInvalidated(*slot)) {
      peers[count++] = {static_cast<uint16_t>(atoi(NameStr(slot->data.name) + length)), Since(slot),
                        slot->data.confirmed_flush, slot->active_pid};
    }
    SpinLockRelease(&slot->mutex);
  }
  LWLockRelease(ReplicationSlotControlLock);
  return count;
}

void ParkPeer(uint16_t site) {
  char name[NAMEDATALEN];
  PeerSlotName(site, name);
  ReplicationSlot* slot = SearchNamedReplicationSlot(name, true);
  if (slot == nullptr) {
    return;
  }
  SpinLockAcquire(&slot->mutex);
  if (slot->active_pid == 0) {
    compat::Invalidate(*slot);
    slot->just_dirtied = true;  // the next checkpoint writes it
    slot->dirty = true;
  }
  SpinLockRelease(&slot->mutex);
}

void MovePosition(XLogRecPtr applied, XLogRecPtr relies_on) {
  SpinLockAcquire(&MyReplicationSlot->mutex);
  ReliesOn(MyReplicationSlot) = relies_on;
  XLogRecPtr before = MyReplicationSlot->data.confirmed_flush;
  MyReplicationSlot->data.confirmed_flush = Max(before, applied);
  SpinLockRelease(&MyReplicationSlot->mutex);
  if (applied <= before) {
    return;
  }
  ReplicationSlotMarkDirty();
  pg_memory_barrier();
  for (int i = 0; i < MaxBackends; ++i) {
    PGPROC* process = GetPGProcByNumber(i);
    XLogRecPtr awaited = process->waitLSN;
    if (awaited > before && awaited <= applied) {
      SetLatch(&process->procLatch);
    }
  }
}

int DecoderPid() {
  ReplicationSlot* slot = DecoderSlot();
  return slot == nullptr ? 0 : slot->active_pid;
}

XLogRecPtr SpooledPosition() {
  ReplicationSlot* slot = DecoderSlot();
  if (slot == nullptr) {
    return InvalidXLogRecPtr;
  }
  SpinLockAcquire(&slot->mutex);
  const XLogRecPtr position = slot->data.confirmed_flush;
  SpinLockRelease(&slot->mutex);
  return position;
}

void WakeDecoder() {
  Wake(DecoderPid());
}

void WakeSenders() {
  PeerPosition peers[kMaxPeers];
  int count = PeerPositions(peers);
  for (int i = 0; i < count; ++i) {
    Wake(peers[i].pid);
  }
}

// The field is that of the wait for synchronous standbys, which is over by then. Who is still in
// that one is woken in vain, and goes on waiting (syncrep.c, SyncRepWaitForLSN).
void AwaitPeersAt(XLogRecPtr position) {
  MyProc->waitLSN = position;
  pg_memory_barrier();
}

}  // namespace pgquorum::replication::server

// Where changes for the peer `site` begin; null: it was parked, or the place that it had is gone.
PGQUORUM_FUNCTION(pgquorum_peer_position) {
  using namespace pgquorum::replication::server;
  if (!superuser()) {
    ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                    errmsg("only a superuser may take another site's changes")));
  }
  auto site = static_cast<uint16_t>(PG_GETARG_INT32(0));
  bool is_new = PG_GETARG_BOOL(1);
  char name[NAMEDATALEN];
  PeerSlotName(site, name);
  AwaitDecoder();
  ReplicationSlot* slot = SearchNamedReplicationSlot(name, true);
  if (slot == nullptr && is_new) {
    PG_RETURN_LSN(MakePosition(name));
  }
  XLogRecPtr position = slot == nullptr ? InvalidXLogRecPtr : KeptBehind(slot);
  if (position == InvalidXLogRecPtr) {
    PG_RETURN_NULL();
  }
  PG_RETURN_LSN(position);
}

// What the peer `site` said with its last acknowledgement (MovePosition); null: not known.
PGQUORUM_FUNCTION(pgquorum_peer_relies_on) {
  using namespace pgquorum::replication::server;
  char name[NAMEDATALEN];
  PeerSlotName(static_cast<uint16_t>(PG_GETARG_INT32(0)), name);
  XLogRecPtr relies_on = InvalidXLogRecPtr;
  if (ReplicationSlot* slot = SearchNamedReplicationSlot(name, true)) {
    SpinLockAcquire(&slot->mutex);
    relies_on = ReliesOn(slot);
    SpinLockRelease(&slot->mutex);
  }
  fcinfo->isnull = relies_on == InvalidXLogRecPtr;
  PG_RETURN_LSN(relies_on);
}
