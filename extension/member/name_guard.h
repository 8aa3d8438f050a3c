// The check hook of application_name on a member.
#pragma once

namespace pgquorum::hooks {

void InstallNameGuard();

}  // namespace pgquorum::hooks
