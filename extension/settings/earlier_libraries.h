// Libraries that are loaded before pgquorum, such as pgaudit, have their utility hooks between ours
// and the server (docs/design/0038-documented-settings.md).
#pragma once

#include "pgcommon/utility_call.h"

namespace pgquorum::settings::earlier_libraries {

// Passes an ALTER SYSTEM that pgquorum has carried out through their hooks. The server does
// nothing.
void Show(const pg::UtilityCall& call);

}  // namespace pgquorum::settings::earlier_libraries
