// Evidence of the commits that a rewind is about to discard.
//
// STATE/abandoned/EPOCH holds the checked file "commits", with a line "XID LSN TIME" for each, and
// the WAL segments from the fork to the last of them. It also has the empty file "routine" unless
// the cluster had accepted a loss. The three newest directories of either kind are kept.
#pragma once

#include <cstdint>

#include "cluster/identity/identity.h"
#include "extension/boot/program.h"
#include "extension/boot/repair.h"

namespace pgquorum::boot {

// The server is stopped. Does nothing if no commit follows `fork`, or if this epoch has its files.
Status KeepAbandonedWal(const RepairPaths& paths, const identity::Intent& intent, uint64_t fork,
                        const OnLine& log);

// The lines of the file "commits" in the directory of one epoch.
Result<std::string> ReadAbandonedCommits(const std::string& directory);

}  // namespace pgquorum::boot

#include "base/pure.h"
