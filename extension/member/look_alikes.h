// Keeps pgquorum's own statements away from a user's objects that have the names of ours or of
// PostgreSQL's.
#pragma once

#include "pgcommon/pg.h"

namespace pgquorum::member::look_alikes {

// For each lookup of a name in the schema. Raises in a session of the command line, of another
// server or of a worker if the schema has the name of one of ours, and is not the extension's.
void CheckSchema(Oid schema);

// Before each utility statement. In our install and update scripts, it takes the schema in which
// the extension is registered off the search path.
void PinPathOfScript();

}  // namespace pgquorum::member::look_alikes
