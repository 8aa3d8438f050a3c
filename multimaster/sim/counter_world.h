// Three sites count in one row, and keep beside it only what servers keep. They hear each other in
// any order, copy from each other, and forget when the row was written.
//
// Checked whenever all has been heard: the sites show one valid row. Without deletions and NULL, it
// has the exact sum if that is valid.
#pragma once

#include <cstdint>
#include <string>

#include "multimaster/sim/world.h"

namespace pgquorum::replication::sim {

// Empty, or what went wrong.
std::string RunCounterWorld(uint64_t seed, const WorldBugs& bugs, Coverage& coverage);

}  // namespace pgquorum::replication::sim

#include "base/pure.h"
