// The names of settings in statements (docs/design/0038-documented-settings.md).
//
// A name with the prefix is always ours. A *short* name, without it, is ours only where pgquorum is
// in use: on a member, on a server that configures it, or in a database that has the extension.
#pragma once

#include "cluster/failover/setting_names.h"
#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
#include "nodes/plannodes.h"
}

namespace pgquorum::settings::setting_names {

// Sets two parameters: ours, and the one in its SettingName.
inline constexpr std::string_view kParallelWorkers = "parallel_workers";

// Null if the name is not ours on this server.
const failover::SettingName* FindOwnName(const char* name);

// Of SET, RESET and ALTER ROLE, DATABASE or SYSTEM; null for any other statement.
VariableSetStmt* SetClauseOf(Node* node);

// In _PG_init. Only a `member` gets mirrors of the cluster's settings.
void DefineMirrors(bool member);

// Gives this process the short names if its database has got the extension since the login. Also
// after parse analysis: SHOW and the planner read settings before the statement is admitted.
void FollowExtension();
// False on a server whose processes have the short names from the start.
bool FollowsExtension();

// Whether pgquorum is in use, and this is a dotted key that only a cluster can set.
bool IsClusterKey(const char* name);

// What a name stands for. With no member set, it is unknown.
struct Target {
  const char* parameter = nullptr;               // of this server
  const char* cluster_setting = nullptr;         // as typed, in lower case and with the prefix
  const failover::SettingName* fixed = nullptr;  // a name that sets nothing
};
Target Resolve(const char* name);

// Raises unless `set` leaves the name as it is.
void CheckFixed(const failover::SettingName& name, VariableSetStmt* set);

// The PlannedStmts to run in place of one that sets a key or parallel_workers; NIL for
// any other. They are not to be expanded again.
List* Expand(PlannedStmt* statement);

// For SET, RESET and ALTER ROLE, DATABASE or SYSTEM: a copy that names the server's parameter, if
// the statement has another name for it. Raises for the cluster's settings outside ALTER SYSTEM.
PlannedStmt* Translate(PlannedStmt* statement);

// For emit_log_hook: suggests a name for an unknown one, and removes the values of secret settings.
void AmendReport(ErrorData* report);

}  // namespace pgquorum::settings::setting_names
