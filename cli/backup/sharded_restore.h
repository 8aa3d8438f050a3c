// pgquorum restore --shard-groups: a coordinator and all its groups, at one restore point.
#pragma once

#include "cli/backup/secrets.h"
#include "cli/grammar/verb.h"

namespace pgquorum::cli {

Result<Output> RestoreShardedSystem(const Arguments& arguments, const Secrets& secrets);

// Of restore_verb.cpp, for one cluster. The check ends as the server's account.
Status CheckDestination(const Arguments& arguments);
Result<Output> RestoreCluster(const Arguments& arguments, const Secrets& secrets);

}  // namespace pgquorum::cli
