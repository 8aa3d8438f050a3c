// Three nodes, a standby cluster, an archive and a Raft record around the shipped policy and
// catalog, through seeded faults.
#pragma once

#include <cstdint>
#include <string>

namespace pgquorum::archive {

// Defects of the code around the policy.
enum class Bug : uint8_t {
  kNone,
  kNoQuorum,           // the primary's own flush position counts as confirmed
  kNoHold,             // standbys keep no WAL for the archive
  kSilentPeerIgnored,  // a member that is down is taken to have no WAL
  kFailureIgnored,     // a failed command counts as a success
  kNoFallBack,         // the position is carried over to a new history as it is
  kNoEmptyHistory,     // skipped timeline ids get no file
  kOnlyReadyFiles,     // the command gets only what PostgreSQL itself would give it
  kStandbyClusterHoldsNothing,
  kOlderTimelineServed,  // recovery gets it in place of a missing segment
  kBackupCountsAtOnce,
};

// The first violation; empty if there is none.
std::string Simulate(uint64_t seed, Bug bug);

}  // namespace pgquorum::archive
