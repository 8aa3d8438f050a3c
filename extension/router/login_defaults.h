// A client keeps the defaults of ALTER ROLE and ALTER DATABASE that were in force at its login,
// also on a backend that starts later.
#pragma once

#include <vector>

#include "router/control.h"
#include "pgcommon/pg.h"

namespace pgquorum::router::server {

// Only where every error ends the process.
std::vector<RoleDefault> ReadDefaults(Oid role, Oid database);

// During authentication, before the server applies the present defaults.
void NoteServerSettings();
// At the end of the login: asks the router for those of its clients.
void AdoptClientDefaults();

}  // namespace pgquorum::router::server
