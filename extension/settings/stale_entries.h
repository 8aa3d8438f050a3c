// A *stale entry* is a value under one of our names that is no parameter, in postgresql.auto.conf
// or for a role or database. It was stored as a custom parameter, by plain PostgreSQL or by release
// 0.2.0, and has no effect. RESET of that spelling removes it, and changes no setting.
#pragma once

#include "pgcommon/utility_call.h"

namespace pgquorum::settings::stale_entries {

// Whether the statement resets one. It is then neither to be expanded nor translated.
bool IsResetBy(Node* statement);

// Makes the server accept such a statement, with its rules for custom parameters.
void AllowReset(pg::UtilityCall& call);
bool IsAllowed(const pg::UtilityCall& call);

}  // namespace pgquorum::settings::stale_entries
