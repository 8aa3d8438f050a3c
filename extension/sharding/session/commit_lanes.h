// The two-phase commits that may be visible in one place and not yet in another. Each holds the
// lock of a lane of its own, so that a reader waits for it without holding up later ones.
#pragma once

#include "extension/sharding/catalog.h"

namespace pgquorum::sharding {

// Before the decision commits. Waits if all lanes are taken.
void EnterCommitLane(GroupSet groups);
// Does not raise.
void LeaveCommitLane();

// Those at some groups, at the time of its construction.
class CommitsUnderWay {
 public:
  explicit CommitsUnderWay(GroupSet groups);
  // Until each has ended at its groups, or marked them as in doubt.
  void Await() const;

 private:
  uint64_t lanes_ = 0;
};

}  // namespace pgquorum::sharding
