// Check hooks of the parameters that failover depends on; members only.
#pragma once

namespace pgquorum::settings {

// After InstallListGuard(), which is to judge the replaced value, and before the configuration is
// read again.
void InstallSettingOverrides();

}  // namespace pgquorum::settings
