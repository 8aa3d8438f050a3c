// A *mirror* is a parameter of the server that only shows something: a cluster setting, a fact of
// the cluster, or another parameter (docs/design/0038-documented-settings.md). Nothing can set it.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/plannodes.h"
struct config_generic;
}

namespace pgquorum::settings::mirrors {

// Of the names of this server's own settings. Also in a backend.
void DefineForNode();
// Of all other names. In the postmaster of a member.
void DefineForCluster();

// Before a statement: gives the parameters that pg_settings lists the values in force. `plan` is
// null for a utility statement. True: pg_settings must not list them for this plan.
bool Refresh(const PlannedStmt* plan);

// Of a name in lower case. Defines an empty mirror in this process if the server has no record.
config_generic* RecordOf(const char* name);

// The server's own spelling. Null for mirrors and placeholders too.
const char* RealParameter(const char* name);

}  // namespace pgquorum::settings::mirrors
