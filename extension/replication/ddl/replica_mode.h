// session_replication_role = replica for our own work. SET would discard all cached plans of the
// session, because rules depend on the setting; that work meets no rules.
#pragma once

#include <utility>

#include "pgcommon/pg.h"

extern "C" {
#include "commands/trigger.h"
}

#include "pgcommon/guard.h"

namespace pgquorum::replication::server {

// A function's SET clause inside of `work` finds its value set already, and discards nothing.
template <typename F>
void AsReplica(F work) {
  const int before = std::exchange(SessionReplicationRole, SESSION_REPLICATION_ROLE_REPLICA);
  pg::Finally(work, [before] { SessionReplicationRole = before; });
}

}  // namespace pgquorum::replication::server
