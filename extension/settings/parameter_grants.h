// GRANT and REVOKE ON PARAMETER with the names of settings. The server checks a privilege under the
// parameter's own name, and no privilege on a setting of the cluster counts.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/plannodes.h"
}

namespace pgquorum::settings::parameter_grants {

// For such a statement, a copy that names the server's parameters. REVOKE also keeps the names as
// they are spelled, under which release 0.2.0 stored privileges. GRANT leaves out, with a warning,
// what is no parameter: an error would end the restore of that release's dump.
PlannedStmt* Translate(PlannedStmt* statement);

// Whether Translate() has left nothing to grant.
bool IsEmpty(Node* statement);

}  // namespace pgquorum::settings::parameter_grants
