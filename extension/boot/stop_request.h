// A request to stop outranks a restart in place. The postmaster takes a shutdown signal that
// arrives during a shutdown for part of it, and would come back.
#pragma once

#include <signal.h>

namespace pgquorum::boot {

// SIGTERM, SIGINT and SIGQUIT.
sigset_t ShutdownSignals();

// In the postmaster, after it has installed its own handlers.
void WatchStopRequests();

// Whether anybody but the worker has sent a shutdown signal. From here on those signals stay
// blocked, also across exec, so that a later one waits for the new postmaster.
bool StopRequested();

}  // namespace pgquorum::boot
