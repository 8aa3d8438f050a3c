// pg_cancel_backend() and pg_terminate_backend() for routed clients, on any node.
#pragma once

#include <cstdint>

namespace pgquorum::router::server {

void WrapSignalFunctions();

// For a router whose client has been terminated.
void TerminatePooledBackend(int32_t process);

}  // namespace pgquorum::router::server
