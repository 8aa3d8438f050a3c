// The capture trigger's work for tables without a primary key.
#pragma once

#include "multimaster/clock/hlc.h"

#include "pgcommon/pg.h"

extern "C" {
#include "commands/trigger.h"
}

namespace pgquorum::replication::server {

// Before an update or a delete. Raises if the table is insert-only, or if a site would not
// understand the change.
void RequireChangeable(Relation relation);

// For a table without any key: records an update or a delete in its history.
void GuardKeylessRow(const TriggerData* data);
// The same for a displaced row that this transaction has put back in order to change it.
void GuardDisplacedKeyless(const TriggerData& data, const Stamp& written);

}  // namespace pgquorum::replication::server
