// Converts the values of the names of kind kKeyOf, which stand for a setting of another form.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
}

#include "cluster/failover/setting_names.h"

namespace pgquorum::settings {

// What a key of the form kEndpoint sets besides its own setting.
inline constexpr const char* kInterconnectPort = "pgquorum.fusion_port";

const char* ShowKey(const failover::SettingName& key);

// The VariableSetStmts that `set` stands for; only the first can have a wrong value.
List* ExpandKey(const failover::SettingName& key, VariableSetStmt* set);

}  // namespace pgquorum::settings
