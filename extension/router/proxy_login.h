// A router's login: it proves that it is a member, and the session then belongs to the role that it
// names.
#pragma once

#include <optional>

#include "router/control.h"

struct Port;

namespace pgquorum::shared {
enum class RouterSession : uint32_t;
}

namespace pgquorum::router::server {

// In ClientAuthentication_hook, after a successful authentication. False for any other login.
// Raises FATAL for a router that is refused, and does not return for Purpose::kAuthenticate.
bool AcceptProxyLogin(Port& port);

// Once the session has its role and database. Raises FATAL if they are not the ones asked for.
void CheckProxyIdentity();

// The router is later than release 0.2.0, and knows router/session_control.h.
bool ServesSessions();

// Counts this process among the sessions of its router.
void TakeRouterSlot(shared::RouterSession kind);

// Empty in every session but a router's.
extern std::optional<Purpose> g_purpose;
// The session logged in with kQueryShareName. Each request names the role that it runs as.
extern bool g_serves_primary;

}  // namespace pgquorum::router::server
