// The worker that starts the resolvers of distributed tables. It belongs to the core, so that a
// primary without shard groups loads no module to find that out.
#include "extension/modules/loader.h"

extern "C" {
#include "access/xact.h"
#include "postmaster/bgworker.h"
#include "tcop/tcopprot.h"
}

#include <algorithm>

#include "pgcommon/compat.h"
#include "pgcommon/coordinator_mark.h"
#include "pgcommon/sharding_memory.h"

namespace pgquorum::modules {
namespace {

// The slot of a dropped database is freed by the module.
bool HasCoordinatorSlot() {
  return std::ranges::any_of(
      sharding::Shared().coordinators,
      [](const sharding::CoordinatorSlot& slot) { return OidIsValid(slot.database); });
}

void LaunchResolversIfNeeded() {
  if (sharding::MarkedDatabases() == NIL && !HasCoordinatorSlot()) {
    return;
  }
  if (!Activate(Capability::kSharding, WARNING)) {
    // No resolver will tell the cluster.
    capabilities::NoteUse(Capability::kSharding, capabilities::Memory::kForever);
    return;
  }
  reinterpret_cast<void (*)()>(
      FindFunction("pgquorum_sharding", "pgquorum_sharding_launch_resolvers"))();
}

}  // namespace
}  // namespace pgquorum::modules

PGQUORUM_EXPORT void pgquorum_sharding_launcher_main(Datum /*argument*/) {
  pqsignal(SIGTERM, die);
  BackgroundWorkerUnblockSignals();
  pgquorum::compat::DisableTransactionTimeout();
  BackgroundWorkerInitializeConnectionByOid(InvalidOid, InvalidOid, 0);
  StartTransactionCommand();
  pgquorum::modules::LaunchResolversIfNeeded();
  CommitTransactionCommand();
}
