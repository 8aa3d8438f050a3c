// The library may be newer than the extension in a database, or the database may have none.
#pragma once

#include "pgcommon/pg.h"

namespace pgquorum::hooks {

// The function of schema pgquorum_internal, whoever asks; InvalidOid if there is none.
Oid FindInternalFunction(const char* name, int arguments);

}  // namespace pgquorum::hooks
