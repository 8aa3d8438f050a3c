// The plan node that stands in for Gather: it runs its subplan in shares on all instances.
#pragma once

struct Gather;
struct Plan;

namespace pgquorum::fusion::server {

// The subplan's parallel-aware nodes are sequential scans of fusion tables.
Plan* MakeInstanceGather(const Gather* gather, int shares);

}  // namespace pgquorum::fusion::server
