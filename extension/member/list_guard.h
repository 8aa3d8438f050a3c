// Keeps synchronous_standby_names to what the rule allows.
#pragma once

namespace pgquorum::hooks {

void InstallListGuard();

}  // namespace pgquorum::hooks
