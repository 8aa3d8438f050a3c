// One dispatcher for each PostgreSQL hook that pgquorum uses, in a file of its own in this folder.
// Nobody sets a PostgreSQL hook elsewhere. A dispatcher calls the capabilities in a fixed order
// (see README.md: fence before capture before fusion commit), then the hook that was there before.
#pragma once

namespace pgquorum::hooks {

void InstallMemory();          // shmem_request_hook, shmem_startup_hook
void InstallTransaction();     // transaction callbacks
void InstallExecutor();        // ExecutorStart_hook, ExecutorRun_hook, ExecutorFinish_hook
void InstallUtility();         // ProcessUtility_hook
void InstallPlanner();         // get_relation_info_hook
void InstallAuthentication();  // ClientAuthentication_hook
void InstallRewindSource();    // post_parse_analyze_hook
void InstallPermissions();     // ExecutorCheckPerms_hook
void InstallSharding();        // set_rel_pathlist_hook
void InstallErrorContext();    // emit_log_hook

void InstallQueryPlanner(bool fusion_tables);  // planner_hook
void InstallObjectAccess(bool fusion_tables);  // object_access_hook

void InstallDecodingGate();    // the decoders of RmgrTable; members only
void InstallSubscriberGate();  // the functions of libpqwalreceiver; members only
void InstallListGuard();       // check hook of synchronous_standby_names; members only
void InstallNameGuard();       // check hook of application_name; members only
void InstallAccessMode();      // check hook of transaction_read_only; members with fusion storage
void InstallStartGuard();  // check hook of wal_consistency_checking; in every mode of the server
void InstallRedoStart();   // rm_startup of RmgrTable; in every mode of the server
// Check hooks of the parameters that failover depends on; members only. After InstallListGuard(),
// which is to judge the replaced value, and before the configuration is read again.
void InstallSettingOverrides();

}  // namespace pgquorum::hooks
