// The client session that asked the worker for something.
#pragma once

#include <cstdint>

namespace pgquorum::consensus {

// Before an immediate stop: gives the backend time to send its result, and a client that has
// nothing more to ask time to disconnect. Blocks for a second at most.
void AwaitResultDelivered(int32_t procno);

}  // namespace pgquorum::consensus
