// A user's write also settles the conflicts that the row is part of, as ordinary writes of the same
// transaction. Otherwise a row or a reference that no query shows would come back later.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "commands/trigger.h"
}

namespace pgquorum::replication::server {

// Before GuardRow(). A delete, and an update in a migration, delete the displaced rows that have
// one of the row's unique values. An insert makes it final that references to an earlier row with
// its values were cleared. Raises.
void SettleConflictsOfRow(const TriggerData& data);

}  // namespace pgquorum::replication::server
