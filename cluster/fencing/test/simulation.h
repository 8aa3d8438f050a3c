// Three machines under random faults, with the shipped cluster state, coordinator, fencer and
// watchdog keeper. Raft, the failover agent, power switches and watchdog devices are models.
#pragma once

#include <cstdint>
#include <map>
#include <string>

namespace pgquorum::fencing::sim {

// Each leaves one rule out, by what the policy is told or by what is done with its answer.
enum class Bug : uint8_t {
  kNone,
  kNoWaitForOldPrimary,  // the coordinator knows nothing of power fencing and watchdogs
  kStatusNotAsked,       // the success of "off" is believed
  kCallOutlivesFence,    // an agent is not killed when its fence is lifted
  kFencedPrimaryStays,   // nobody takes the role from a fenced primary
  kFeedWithoutLease,
  kPromoteUnarmed,
  kNoDemotion,  // a primary without a lease waits for its watchdog
  kShutdownNotAnnounced,
  kUnseenIsFailure,  // a primary that nobody has heard counts as failed
};

struct Outcome {
  std::string violation;  // empty: none
  std::map<std::string, int> happened;
};

Outcome Run(uint64_t seed, Bug bug);

}  // namespace pgquorum::fencing::sim
