// Makes `node_id = 'leader'` select the Raft leader in system.node_stats, network_latency and
// memory_usage. An extra row of that name would count twice in every sum.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
}

namespace pgquorum::member::leader_alias {

// Where the column is tested for equality with a constant, a parameter or the elements of an array,
// passes those through pgquorum_internal.resolve_node().
void Resolve(Query* query);

}  // namespace pgquorum::member::leader_alias
