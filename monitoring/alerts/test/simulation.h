// Engines on a model of Raft, gossip and a receiver, under crashes, pauses, partitions and changes
// of leader and sender.
#pragma once

#include <cstdint>
#include <string>

namespace pgquorum::alerts {

// Each takes away one thing that the engine relies on.
enum class Bug : uint8_t {
  kNone,
  kNoCompareAndSet,  // a write ignores the record's version
  kNoClaimLease,     // a new sender takes an attempt under way for one that is queued
  kNoLocalFile,      // a restart forgets the alerts that were raised without a quorum
  kNoHandOver,       // they never reach the records
  kEveryNodeSends,   // nodes without a quorum do not defer to each other
  kHeldNotGossiped,  // nor tell each other what they have raised
  kNoTakeOver,       // the sender is never replaced
  kNoWithdrawal,     // a node that was cut off sends its stale alerts afterwards
  kPauseNotStored,   // only the node that got Retry-After knows of it
  kSameReminder,     // reminders are not numbered
};

// Returns the promise that was broken, or nothing.
std::string Simulate(uint64_t seed, Bug bug);

}  // namespace pgquorum::alerts
