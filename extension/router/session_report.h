// A pooled backend tells its router what it would take to move the session, by messages that it
// adds to its answers.
#pragma once

#include <string_view>

#include "router/control.h"

namespace pgquorum::router::server {

// Puts this module between the backend and its socket.
void WatchMessages();

// `body` begins with a Topic.
void SendToRouter(std::string_view body);

// At pre-commit: the commit may leave state that the router does not know yet.
bool SessionChangedSinceReport();

// Of the client that the session serves from now on, as Topic::kSiteCommit has reported it.
void RestoreSiteCommit(uint64_t lsn);

// What a standby has replayed, or a primary has flushed.
WalPosition CurrentPosition();

}  // namespace pgquorum::router::server
