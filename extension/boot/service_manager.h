// systemd's notification protocol, for a server that restarts in place.
#pragma once

namespace pgquorum::boot {

// Reports READY=1 and keeps PostgreSQL from reporting anything later. Its STOPPING=1 before a
// restart in place would start the unit's stop timeout, after which systemd kills the server.
void EndServiceNotifications();

}  // namespace pgquorum::boot
