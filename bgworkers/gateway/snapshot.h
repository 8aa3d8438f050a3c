// Reads the state of this server and its cluster from shared memory.
#pragma once

#include <cstdint>

#include "monitoring/http/node.h"

namespace pgquorum::gateway {

// Waits for no other process and raises nothing. Members lack their details (AddMemberDetails).
http::Node ReadNode();

// Of this node's Raft log; 0 if unknown.
uint64_t AppliedIndex();

}  // namespace pgquorum::gateway
