// A router's control connection. The backend runs no SQL: it tells the router what changes on this
// node, and answers its questions about logins.
#pragma once

namespace pgquorum::router::server {

// During the login. `own`: the router is this node's.
void PrepareControlSession(bool own);

// In place of the backend's main loop.
[[noreturn]] void RunControlSession();

}  // namespace pgquorum::router::server
