// What this node's router has last reported.
#pragma once

#include <optional>

#include "router/control.h"

namespace pgquorum::gateway {

// Empty if the node has no router; all zero while that is not connected to the server.
std::optional<router::Counters> ReadRouterCounters();

}  // namespace pgquorum::gateway
