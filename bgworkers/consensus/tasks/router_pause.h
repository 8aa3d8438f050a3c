// Lets routed transactions end before this server stops serving them.
#pragma once

#include <functional>

namespace pgquorum::consensus {

// Calls `restart` once the routers have left, or router_drain_timeout has passed; at once if there
// are none. A second order while one waits is dropped.
void RestartAfterRouters(std::function<void()> restart);

}  // namespace pgquorum::consensus
