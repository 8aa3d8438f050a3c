// A lock proxy: the process that takes and holds table locks on this server for one transaction of
// another instance. It has no database and no transaction, so replay never cancels it.
#include <unistd.h>

#include <vector>

#include "cachefusion/service/catalog_protocol.h"
#include "extension/fusion/instance/helper_process.h"
#include "extension/fusion/instance/lock_table.h"

extern "C" {
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
}

#include "pgcommon/compat.h"
#include "pgcommon/entry.h"
#include "pgcommon/guard.h"

namespace pgquorum::fusion::server {
namespace {

std::vector<LockOrder> g_proxy_holds;

LockAnswer TakeOrderedLock(const LockOrder& order) {
  // An instance that joined now would not know of the lock.
  CatalogProtocol(Client()).BeginChange();
  const LOCKTAG tag = RelationTag(order.database, order.relation);
  if (compat::HoldsLock(tag, order.mode)) {
    return LockAnswer::kDone;
  }
  QueryCancelPending = false;  // it was meant for an earlier order
  const Status status =
      pg::Try([&] { LockUnlogged(tag, order.mode, true, order.verb == LockVerb::kLock); });
  LockErrorCleanup();
  if (compat::HoldsLock(tag, order.mode)) {
    g_proxy_holds.push_back(order);
    return LockAnswer::kDone;
  }
  return status.ok()                    ? LockAnswer::kNotAvailable
         : status.sqlstate() == "40P01" ? LockAnswer::kDeadlock
                                        : LockAnswer::kDeclined;
}

LockAnswer ReleaseOrderedLocks(uint64_t from) {
  for (; !g_proxy_holds.empty() && g_proxy_holds.back().number >= from; g_proxy_holds.pop_back()) {
    const LockOrder& held = g_proxy_holds.back();
    const LOCKTAG tag = RelationTag(held.database, held.relation);
    LockRelease(&tag, held.mode, true);
  }
  if (g_proxy_holds.empty()) {
    LockReleaseAll(DEFAULT_LOCKMETHOD, true);  // forgets the waits that failed
    CatalogProtocol(Client()).EndChange();
  }
  return LockAnswer::kDone;
}

// Their owner relies on the locks, so they end only with this instance.
void AtProxyExit(int /*code*/, Datum /*argument*/) {
  if (!g_proxy_holds.empty() && !Member().service.stopped.load()) {
    _exit(2);
  }
  CatalogProtocol(Client()).EndChange();
}

void RunLockProxy(ProxyMailbox& mailbox) {
  pqsignal(SIGTERM, StatementCancelHandler);
  BackgroundWorkerUnblockSignals();
  compat::DisableTransactionTimeout();
  BackgroundWorkerInitializeConnection(nullptr, nullptr, 0);
  SetConfigOption("lock_timeout", "0", PGC_USERSET, PGC_S_OVERRIDE);
  before_shmem_exit(AtProxyExit, 0);
  for (bool ordered = true; ordered;) {
    if (pg::Try([&] { ordered = AwaitOrder(mailbox); }).ok() && ordered) {
      const LockOrder& order = mailbox.order;
      mailbox.answer = order.verb == LockVerb::kRelease ? ReleaseOrderedLocks(order.from)
                                                        : TakeOrderedLock(order);
      FinishOrder(mailbox);
    }
  }
}

}  // namespace
}  // namespace pgquorum::fusion::server

PGQUORUM_EXPORT void pgquorum_fusion_lock_main(Datum);
void pgquorum_fusion_lock_main(Datum place) {
  namespace server = pgquorum::fusion::server;
  pgquorum::pg::Entry(
      [place] { server::RunLockProxy(server::Member().proxies[DatumGetUInt64(place)]); });
}
