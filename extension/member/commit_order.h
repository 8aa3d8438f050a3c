// Publishes the commits that a standby may show before the primary does, or that the primary shows
// before they are flushed. Routers need that to keep a client's reads in order, also for commits
// that were under way when the first router came.
#pragma once

namespace pgquorum::member::commit_order {

// Before the commit record is written, and when the commit is visible or has failed.
void BeginCommit();
void EndCommit();

}  // namespace pgquorum::member::commit_order
