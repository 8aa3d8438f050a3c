// SQL from C++, where a user's statement needs what the user may not see.
#pragma once

#include "pgcommon/pg.h"

namespace pgquorum::pg {

// Whether this database has the extension. Where it has not, anybody may have made schemas and
// triggers with its names. Needs a transaction.
bool IsInstalled();
// Raises if it has not.
void RequireInstalled();

// Runs a statement with the rights of a superuser; what it calls has a search_path of its own. The
// first value, in the caller's memory; null for SQL null and for no row. Needs a transaction, and
// may raise; it does without the extension.
char* AskAsSuperuser(const char* statement);
// The same in any database, for a statement that names only PostgreSQL's own objects, qualified.
char* QueryAsSuperuser(const char* statement);

// Runs a user's statement of a replicated schema change, as the current role. May raise.
void RunSchemaChange(const char* statement);

}  // namespace pgquorum::pg
