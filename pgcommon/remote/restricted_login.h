// Connection strings from roles that are not superusers. As in postgres_fdw, such a string logs in
// with its own password only, and never with the identity or the private files of this server.
//
// The restriction is a part of the string, so it also holds for each copy that is stored or sent to
// another site. Results are in the current memory context.
#pragma once

#include "pgcommon/pg.h"

namespace pgquorum::remote {

// The string to use and to store: that of a superuser as it is, any other one restricted. The role
// that counts is the one outside SECURITY DEFINER functions. Raises if it cannot be restricted.
const char* ConninfoOfCaller(const char* conninfo);

// Whether a server must ask for the password before the connection may be used.
bool IsRestricted(const char* conninfo);

// What a string takes from this server according to its options, as "has no password"; or null.
const char* RelianceOnServer(const char* conninfo);

}  // namespace pgquorum::remote
