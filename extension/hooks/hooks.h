// One dispatcher for each PostgreSQL hook that pgquorum uses. It turns the hook into events
// (events.h), and calls the hook that was there before. A hook without handlers is not set.
#pragma once

#include <utility>

#include "extension/hooks/events.h"

namespace pgquorum::hooks {

// Whether this is the first call at which one of the events has a handler.
template <auto... kEvents>
bool BecomesHandled() {
  static bool handled = false;
  return (IsHandled<kEvents>() || ...) && !std::exchange(handled, true);
}

// Attach() calls all of these. Each sets those of its hooks that have got their first handler.
void InstallMemory();            // shmem_request_hook, shmem_startup_hook
void InstallAuthentication();    // ClientAuthentication_hook, the check hook of server_encoding
void InstallLog();               // emit_log_hook
void InstallPlanner();           // from post_parse_analyze_hook to set_rel_pathlist_hook
void InstallExecutor();          // ExecutorStart_hook, ExecutorRun_hook, ExecutorFinish_hook
void InstallPermissions();       // ExecutorCheckPerms_hook
void InstallUtility();           // ProcessUtility_hook
void InstallObjectAccess();      // object_access_hook, needs_fmgr_hook, fmgr_hook
void InstallTransaction();       // transaction callbacks
void InstallResourceManagers();  // RmgrTable

// Sets needs_fmgr_hook, which a replaced built-in function needs too.
void InstallFunctionLookup();

// "event part", for the test of the order.
std::pair<const char*, const char*> NamesOf(std::size_t event, unsigned place);

}  // namespace pgquorum::hooks
