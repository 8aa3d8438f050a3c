// Dispatchers of needs_fmgr_hook and fmgr_hook, on servers with fusion storage. PostgreSQL does not
// inline a function that needs the hook.
#pragma once

namespace pgquorum::hooks {

void InstallFunctionCalls();

}  // namespace pgquorum::hooks
