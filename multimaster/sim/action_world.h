// Three sites delete parents and update their keys while others write their children, which have a
// key or none. The sites do what bgworkers/replication/apply/late_actions.h does.
//
// Checked when all has been heard: at every site, each child is what one server would have made of
// its last write by the later changes of its parent. It is displaced only if that server would
// have refused one of them.
#pragma once

#include <cstdint>
#include <string>

#include "multimaster/sim/world.h"

namespace pgquorum::replication::sim {

// Empty, or what went wrong.
std::string RunActionWorld(uint64_t seed, const WorldBugs& bugs, Coverage& coverage, bool trace);

}  // namespace pgquorum::replication::sim

#include "base/pure.h"
