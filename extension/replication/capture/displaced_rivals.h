// A user's write also settles the conflicts that the row is part of, as ordinary writes of the same
// transaction. Otherwise a row or a reference that no query shows would come back later.
#pragma once

#include "multimaster/clock/hlc.h"

#include "pgcommon/pg.h"

extern "C" {
#include "commands/trigger.h"
}

namespace pgquorum::replication::server {

// Before GuardRow(). A delete, and an update in a migration, delete the displaced rows that have
// one of the row's unique values. An insert makes it final that references to an earlier row with
// its values were cleared. Any other update notes the referenced values that it changes. Raises.
void SettleConflictsOfRow(const TriggerData& data);

// For an update, or a delete (`after` null), that fires no trigger. `by_user`: see GuardRow().
TriggerData ChangeAsTriggerData(Relation leaf, TupleTableSlot* before, TupleTableSlot* after);
void CaptureChange(Relation leaf, TupleTableSlot* before, TupleTableSlot* after,
                   bool by_user = true);
// If it is still displaced, as the version of `stamp`. The conflict log keeps its values.
bool DeleteDisplacedRow(Relation leaf, bytea* key, const Stamp& stamp, bool by_user = true);

}  // namespace pgquorum::replication::server
