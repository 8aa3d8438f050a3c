// Keeps coordinating standbys out while the primary changes what their transactions would do.
#pragma once

#include "extension/hooks/events.h"
#include "pgcommon/sharding_hooks.h"

namespace pgquorum::sharding {

// Around a utility statement. One that may commit in between gets a lock for the session, whose
// reach is returned. An error releases that lock too.
ChangeReach BeginChangingStatement(const pg::UtilityCall& call);
void EndChangingStatement(ChangeReach held);

// Writes to catalogs, and setval().
void WatchDirectChanges(hooks::Handlers& handlers);

}  // namespace pgquorum::sharding
