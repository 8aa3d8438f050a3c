#include "sharding/common_snapshot.h"

#include <algorithm>

#include "sharding/bug.h"

#include "base/pure.h"

namespace pgquorum::sharding {

GroupSet TryCommonSnapshot(SnapshotHost& host, GroupSet groups, int attempt) {
  constexpr int kLongestAttempt = 4;
  const int hold_ms =
      attempt == 0 ? 0 : kMaxSnapshotHoldMs >> std::max(kLongestAttempt - attempt, 0);
  host.HoldCommits(!PGQUORUM_SHARDING_BUG(kCommitsNotHeld));
  const GroupSet taken = host.TakeAtGroups(groups, hold_ms);
  const bool quiet_here = !PGQUORUM_SHARDING_BUG(kOwnSnapshotKept) && host.TakeAtCoordinator();
  host.HoldCommits(false);
  // Then the moment of the only group's snapshot serves.
  if (hold_ms == 0 && taken.size() == 1 &&
      (quiet_here || PGQUORUM_SHARDING_BUG(kOwnCommitsIgnored))) {
    return taken;
  }
  const GroupSet valid = host.Validate(taken);
  return PGQUORUM_SHARDING_BUG(kNotValidated) ? taken : valid;
}

}  // namespace pgquorum::sharding
