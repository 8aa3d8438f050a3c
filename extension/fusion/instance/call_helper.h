// The worker on the primary that serves the calls of standbys in one database.
#pragma once

namespace pgquorum::fusion::server {

// At the end of pre-commit, in any process. A helper that notifies for a standby's transaction
// waits here for that one's outcome, and raises unless it has committed.
void AwaitOutcomeOfNotifier();

}  // namespace pgquorum::fusion::server
