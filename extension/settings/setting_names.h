// The documented names of settings in a backend (docs/design/0038-documented-settings.md).
//
// Each name that has a value gets a *mirror*: a read-only parameter of the server that SHOW and
// current_setting() can read. SET, RESET and ALTER SYSTEM never reach a mirror.
#pragma once

#include "cluster/failover/setting_names.h"
#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
#include "nodes/plannodes.h"
}

namespace pgquorum::hooks::setting_names {

// In _PG_init. Only a `member` gets mirrors of the cluster's settings.
void DefineMirrors(bool member);

// What a name stands for. With no member set, it is unknown.
struct Target {
  const char* parameter = nullptr;        // of this server
  const char* cluster_setting = nullptr;  // as typed, in lower case and with the prefix
  const failover::DocumentedName* documented = nullptr;  // never of kind kParameter
};
Target Resolve(const char* name);

// Raises unless `set` leaves the documented name as it is.
void CheckDocumented(const failover::DocumentedName& name, VariableSetStmt* set);

// The PlannedStmts to run in place of one that sets a ConfigurationKey or parallel_workers; NIL for
// any other. They are not to be expanded again.
List* Expand(PlannedStmt* statement);

// For SET, RESET and ALTER ROLE, DATABASE or SYSTEM: a copy that names the server's parameter, if
// the statement has another name for it. Raises for the cluster's settings outside ALTER SYSTEM.
PlannedStmt* Translate(PlannedStmt* statement);

// For emit_log_hook: suggests a name for an unknown one, and removes the values of secret settings.
void AmendReport(ErrorData* report);

}  // namespace pgquorum::hooks::setting_names
