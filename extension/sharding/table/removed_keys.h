// Does the work of a foreign key's triggers on the parent for many deleted or changed keys at once.
// One query finds that they have no children, or cascades to those. It never refuses a row: where
// it cannot tell, PostgreSQL's trigger runs.
#pragma once

#include "extension/sharding/nodes.h"

extern "C" {
#include "commands/trigger.h"
}

namespace pgquorum::sharding {

// True if nothing is left to do for this call of such a trigger.
bool SettleRemovedKey(const TriggerData* call);
// At the end of the transaction.
void ForgetRemovedKeys();

}  // namespace pgquorum::sharding
