#include "extension/router/notifications.h"

#include "extension/router/builtins.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/pg_database.h"
#include "commands/async.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/fmgroids.h"
}

#include <utility>

#include "extension/guards/notification_senders.h"
#include "extension/router/client_identity.h"
#include "extension/router/router_channel.h"
#include "pgcommon/router_memory.h"
#include "pgcommon/shmem.h"

namespace pgquorum::router::server {
namespace {

// How long a new primary holds notifications for the routers' listeners.
constexpr uint64_t kListenerGraceNs = 3'000'000'000;
// Locks on "database 0". The server takes the first behind the write gate, where a wait would hold
// up a switchover; the second stops known notifiers before it.
constexpr uint16 kQueueLock = 0;
constexpr uint16 kAdmissionLock = 1;

bool g_notifies = false;

void RefuseNotifyInSwitchover() {
  if (shmem::RouterMemory().sealing) {
    ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                    errmsg("cannot send notifications while a switchover is under way"),
                    errhint("Retry the transaction on the new primary.")));
  }
}

bool AwaitsListener() {
  return std::ranges::any_of(shmem::RouterSlots(), [](const shared::RouterSlot& slot) {
    Demand demand;
    return shmem::IsTaken(slot) && slot.demand.Read(demand) && demand.listens_elsewhere;
  });
}

Datum NotifyAsClient(PGFunction next, FunctionCallInfo fcinfo) {
  BeforeNotify(PG_ARGISNULL(0) ? "" : TextDatumGetCString(PG_GETARG_DATUM(0)));
  return next(fcinfo);
}

}  // namespace

void BeforeNotify(const char* channel) {
  g_notifies = IsUnderPostmaster && !RecoveryInProgress();
  if (g_notifies && CurrentClient() != 0) {
    guards::NameSender(channel, CurrentClient());
  }
}

void AdmitNotifications() {
  if (!g_notifies) {
    return;
  }
  std::atomic<uint64_t>& first_ns = shmem::RouterMemory().first_notify_ns;
  uint64_t none = 0;
  first_ns.compare_exchange_strong(none, shmem::BootTimeNs());
  while (shmem::BootTimeNs() < first_ns + kListenerGraceNs && AwaitsListener()) {
    Pause(2);
  }
  RefuseNotifyInSwitchover();
  LockSharedObject(DatabaseRelationId, InvalidOid, kAdmissionLock, RowExclusiveLock);
  RefuseNotifyInSwitchover();
}

void EndNotifications() {
  if (std::exchange(g_notifies, false)) {
    ++shmem::RouterMemory().notifying_commits;
  }
}

void BlockNotifications() {
  StartTransactionCommand();
  LockSharedObjectForSession(DatabaseRelationId, InvalidOid, kAdmissionLock, ShareLock);
  LockSharedObjectForSession(DatabaseRelationId, InvalidOid, kQueueLock, ShareLock);
  CommitTransactionCommand();
}

void UnblockNotifications() {
  UnlockSharedObjectForSession(DatabaseRelationId, InvalidOid, kQueueLock, ShareLock);
  UnlockSharedObjectForSession(DatabaseRelationId, InvalidOid, kAdmissionLock, ShareLock);
}

void WrapNotify() {
  AroundBuiltin<F_PG_NOTIFY, NotifyAsClient>();
}

}  // namespace pgquorum::router::server
