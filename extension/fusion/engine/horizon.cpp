#include "extension/fusion/engine/horizon.h"

#include <atomic>

#include "extension/fusion/engine/memory.h"

extern "C" {
#include "access/transam.h"
#include "miscadmin.h"
#include "storage/proc.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::fusion::server {
namespace {

Oid g_horizon_database = InvalidOid;

}  // namespace

void ConfineHorizon(CommitHistory& history) {
  if (OidIsValid(MyDatabaseId) && history.ConfineTo(MyDatabaseId)) {
    g_horizon_database = MyDatabaseId;
  }
}

bool SharesHorizon(std::size_t process) {
  const Oid database = std::atomic_ref(ProcGlobal->allProcs[process].databaseId).load();
  return !OidIsValid(g_horizon_database) || !OidIsValid(database) || database == g_horizon_database;
}

// PostgreSQL sets xmin before a snapshot can be numbered. So the next snapshot of a process that
// has none here gets at least the number that the caller has read before.
bool HoldsHorizonBack(std::size_t process) {
  const TxSlot& slot = Slots()[process];
  return SharesHorizon(process) &&
         (TransactionIdIsValid(std::atomic_ref(ProcGlobal->allProcs[process].xmin).load()) ||
          slot.oldest_transaction.load() != 0 || slot.without_snapshot.load());
}

void KeepHorizonIfNoSnapshot() {
  if (!TransactionIdIsValid(MyProc->xmin)) {
    Slots()[static_cast<std::size_t>(compat::MyProcNumber())].without_snapshot.store(true);
  }
}

}  // namespace pgquorum::fusion::server
