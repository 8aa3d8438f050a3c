#include "extension/member/partner_guard.h"

#include "pgcommon/port.h"

extern "C" {
#include "access/xlog.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "port/pg_bswap.h"
#include "replication/syncrep.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "storage/latch.h"
#include "storage/lwlock.h"
}

#include <algorithm>

#include "extension/hooks/messages.h"
#include "extension/member/member_tls.h"
#include "extension/member/node_certificate.h"
#include "pgcommon/shmem.h"

namespace pgquorum::member::partner_guard {
namespace {

// The protocol's XLogData: 'w', the start and the end of the WAL, a time, and the bytes.
constexpr std::size_t kWalHeaderBytes = 1 + 3 * sizeof(uint64);
// A sender that waited for ever would keep the server from shutting down.
constexpr uint64_t kQuorumTimeoutNs = 5'000'000'000;
constexpr long kLongestPauseMs = 20;

bool g_partner_session = false;
uint32_t g_checked_digest = 0;

void EndSession(const char* why) {
  ereport(FATAL, (errcode(ERRCODE_CANNOT_CONNECT_NOW),
                  errmsg("this node sends no data to the other cluster now"),
                  errdetail_internal("%s", why)));
}

bool HasListedKey(const Port& connection) {
  const shared::Root* root = shmem::Attach();
  g_checked_digest = root->gate.partner_digest.load();
  return node_certificate::HasPartnerKey(connection, root->boot.state_directory.data);
}

void CheckSource() {
  const shared::Gate& gate = shmem::Attach()->gate;
  if (gate.partner_digest.load() != g_checked_digest && !HasListedKey(*MyProcPort)) {
    EndSession("The key of the connection is not listed any more.");
  }
  // The gate's epoch and rule stay when it closes. It first opens when the primary is settled.
  if (RecoveryInProgress() ? gate.offers_tail.load() == 0 : gate.epoch_number.load() == 0) {
    EndSession("It is not the settled primary.");
  }
}

bool QuorumHasFlushed(XLogRecPtr end) {
  if (RecoveryInProgress() || shmem::Attach()->gate.required_acks.load() == 0) {
    return true;
  }
  LWLockAcquire(SyncRepLock, LW_SHARED);
  const XLogRecPtr flushed = WalSndCtl->lsn[SYNC_REP_WAIT_FLUSH];
  LWLockRelease(SyncRepLock);
  return flushed >= end;
}

void AwaitQuorum(XLogRecPtr end) {
  const uint64_t deadline = shmem::BootTimeNs() + kQuorumTimeoutNs;
  for (long pause_ms = 2; !QuorumHasFlushed(end);
       pause_ms = std::min(2 * pause_ms, kLongestPauseMs)) {
    if (shmem::BootTimeNs() >= deadline) {
      EndSession("Its synchronous standbys have not confirmed the next WAL.");
    }
    CHECK_FOR_INTERRUPTS();
    WaitLatch(nullptr, WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, pause_ms, PG_WAIT_EXTENSION);
  }
}

int PutConfirmed(char type, const char* data, size_t size) {
  if (type == 'd' || type == 'D') {  // CopyData, DataRow
    CheckSource();
  }
  if (type == 'd' && am_walsender && size > kWalHeaderBytes && data[0] == 'w') {
    uint64 start = 0;
    memcpy(&start, data + 1, sizeof start);
    AwaitQuorum(pg_ntoh64(start) + size - kWalHeaderBytes);
  }
  return hooks::PassMessage(hooks::MessageFilter::kPartner, type, data, size);
}

}  // namespace

bool Admit(const Port& connection) {
  if (!member_tls::InUse() || connection.peer_cn == nullptr || !HasListedKey(connection)) {
    return false;
  }
  CheckSource();
  hooks::FilterMessages(hooks::MessageFilter::kPartner, PutConfirmed);
  g_partner_session = true;
  return true;
}

bool IsPartnerSession() {
  return g_partner_session;
}

}  // namespace pgquorum::member::partner_guard
