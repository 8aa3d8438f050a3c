// Lets the module of distributed tables come before triggers, for which PostgreSQL has no hook.
#pragma once

#include "extension/sharding/hooks/handlers.h"

namespace pgquorum::sharding {

void WrapForeignKeyTriggers();
// When a function is looked up, which a statement does as a trigger first fires. Also when a
// watched one is called: with SECURITY DEFINER or SET, the look-up passes no hook.
void AnnounceIfTrigger(Oid function);

}  // namespace pgquorum::sharding
