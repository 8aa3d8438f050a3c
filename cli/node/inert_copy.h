// Settings that keep a copy of a server from acting as its origin.
#pragma once

#include <string>

#include "base/status.h"
#include "cli/common/files.h"

namespace pgquorum::cli {

// Appends it to postgresql.auto.conf, where it outranks all other files.
Status OverrideSetting(const fs::path& data, const std::string& name, const std::string& value);

// Archiving, callbacks, multi-master replication, the origin's ports and addresses, and whatever
// else of pgquorum's is not known to be harmless. Warns of each setting that it changes.
Status SwitchOffOutwardWork(const fs::path& data);

// The same, and subscriptions, for a copy that is not recovered yet: its catalog cannot be changed,
// and its WAL may enable any subscription.
Status MakeInertBeforeRecovery(const fs::path& data);

}  // namespace pgquorum::cli
