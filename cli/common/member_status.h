// Asks a member for its status at its Raft address, which needs no SQL connection.
#pragma once

#include <set>
#include <vector>

#include "base/status.h"
#include "cli/common/files.h"
#include "cluster/identity/identity.h"
#include "cluster/identity/peers.h"
#include "cluster/identity/text_record.h"

namespace pgquorum::cli {

// Shows the certificate in `state_directory`.
Result<identity::TextRecord> AskMemberStatus(const fs::path& state_directory,
                                             const identity::Endpoint& raft, int timeout_ms = 5000);

// What a stop of that member would do to writes; empty if nothing, or if it does not answer soon.
std::string AskStopWarning(const fs::path& state_directory, const identity::Endpoint& raft);

// Members other than `self` whose transport accepts a connection: all are tried at once.
std::set<uint64_t> WhoAnswers(uint64_t self, const std::vector<identity::Peer>& members);

}  // namespace pgquorum::cli
