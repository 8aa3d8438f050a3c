// One dispatcher for each PostgreSQL hook that pgquorum uses. It turns the hook into events
// (events.h), and calls the hook that was there before. A hook without handlers is not set.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::hooks {

struct Capabilities {
  Handlers api, member, settings, router, replication, sharding, fusion, backup;
};

// Once, in _PG_init: puts the handlers in order, and sets the hooks.
void Install(const Capabilities& capabilities);

void InstallMemory();            // shmem_request_hook, shmem_startup_hook
void InstallAuthentication();    // ClientAuthentication_hook
void InstallLog();               // emit_log_hook
void InstallPlanner();           // from post_parse_analyze_hook to set_rel_pathlist_hook
void InstallExecutor();          // ExecutorStart_hook, ExecutorRun_hook, ExecutorFinish_hook
void InstallPermissions();       // ExecutorCheckPerms_hook
void InstallUtility();           // ProcessUtility_hook
void InstallObjectAccess();      // object_access_hook, needs_fmgr_hook, fmgr_hook
void InstallTransaction();       // transaction callbacks
void InstallResourceManagers();  // RmgrTable

}  // namespace pgquorum::hooks
