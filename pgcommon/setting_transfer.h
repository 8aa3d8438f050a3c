// A session's settings, for a process on another node that runs a part of its query.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "lib/stringinfo.h"
#include "utils/guc.h"
#include "utils/guc_tables.h"
}

namespace pgquorum::pg {

// Appends all that a session can set and `wanted` accepts, changed or not: the nodes' defaults may
// differ too. Left out are PostgreSQL's settings of the transaction and of the user's identity.
void AppendSettings(StringInfo out, bool (*wanted)(const config_generic&));
// Reads one such list, and sets what differs with the rights of `context`. Raises if it cannot.
void ApplySettings(StringInfo in, GucContext context, GucAction action);

// A node refuses a name with our prefix that it does not know. So a setting that release 0.2.0
// lacks travels under another name, which is a placeholder there.
const char* NameInTransfer(const char* local_name);
const char* LocalName(const char* name_in_transfer);

}  // namespace pgquorum::pg
