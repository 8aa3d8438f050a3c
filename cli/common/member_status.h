// Asks a member for its status at its Raft address, which needs no SQL connection.
#pragma once

#include "base/status.h"
#include "cli/common/files.h"
#include "cluster/identity/identity.h"
#include "cluster/identity/text_record.h"

namespace pgquorum::cli {

// Shows the certificate in `state_directory`.
Result<identity::TextRecord> AskMemberStatus(const fs::path& state_directory,
                                             const identity::Endpoint& raft, int timeout_ms = 5000);

}  // namespace pgquorum::cli
