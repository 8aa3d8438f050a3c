// Makes a pooled backend the session of the next client.
#pragma once

namespace pgquorum::router::server {

// After each Close. False: the router has sent no command with it, and the client expects an
// answer.
bool RunCommand();

// The same by SET, for a router of release 0.2.0.
void RestoreSession(const char* hex);
// `sql` may be null.
bool IsRestoreStatement(const char* sql);

}  // namespace pgquorum::router::server
