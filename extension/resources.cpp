#include "extension/resources.h"

#include "router/control.h"
#include "pgcommon/memory_policy.h"

#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "storage/ipc.h"
#include "utils/varlena.h"
}

#include "extension/modules/loader.h"
#include "pgcommon/guc.h"
#include "pgcommon/compat.h"
#include "pgcommon/outcome_memory.h"
#include "pgcommon/router_memory.h"
#include "pgcommon/settings_memory.h"
#include "pgcommon/sharding_memory.h"
#include "pgcommon/shmem.h"

namespace pgquorum::resources {

namespace {

constexpr Worker kWorkers[] = {
    {"pgquorum consensus", "pgquorum consensus", "pgquorum_worker", "pgquorum_consensus_main",
     Needs::kMember, When::kStart},
    {"pgquorum gateway", "pgquorum gateway", "pgquorum_gateway", "pgquorum_gateway_main",
     Needs::kHttpPort, When::kStart},
    {"pgquorum fusion", "pgquorum fusion", "pgquorum", "pgquorum_fusion_main", Needs::kFusionAlone,
     When::kPrimary},
    {"pgquorum fusion vote", "pgquorum fusion vote", "pgquorum", "pgquorum_fusion_vote_main",
     Needs::kFusionAlone, When::kPrimary},
    {"pgquorum fusion", "pgquorum fusion", "pgquorum", "pgquorum_fusion_main",
     Needs::kFusionInCluster, When::kStart},
    {"pgquorum fusion service", "pgquorum fusion service", "pgquorum",
     "pgquorum_fusion_service_main", Needs::kFusionInCluster, When::kStart},
};

bool RunsFusion() {
  return guc::fusion_storage[0] != '\0' && modules::IsActive(modules::Capability::kFusion);
}

bool Wanted(const Worker& worker, bool member) {
  switch (worker.needs) {
    case Needs::kMember:
      return member;
    case Needs::kFusionAlone:
      return RunsFusion() && !member;
    case Needs::kFusionInCluster:
      return RunsFusion() && member;
    case Needs::kHttpPort:
      return guc::http_port != 0;
    default:
      return true;
  }
}

BgWorkerStartTime StartOf(When when) {
  switch (when) {
    case When::kStart:
      return BgWorkerStart_PostmasterStart;
    case When::kConsistent:
      return BgWorkerStart_ConsistentState;
    default:
      return BgWorkerStart_RecoveryFinished;
  }
}

void Register(const Worker& row) {
  BackgroundWorker worker = {};
  strlcpy(worker.bgw_name, row.name, BGW_MAXLEN);
  strlcpy(worker.bgw_type, row.type, BGW_MAXLEN);
  strlcpy(worker.bgw_library_name, row.library, BGW_MAXLEN);
  strlcpy(worker.bgw_function_name, row.function, BGW_MAXLEN);
  worker.bgw_flags = BGWORKER_SHMEM_ACCESS;
  if (row.when == When::kConsistent) {
    worker.bgw_flags |= BGWORKER_BACKEND_DATABASE_CONNECTION;
  }
  worker.bgw_start_time = StartOf(row.when);
  // After a crash restart of the server all workers start at once whatever this says; it paces a
  // worker that exits by itself. 0 would let one that fails at start spin.
  worker.bgw_restart_time = 1;
  RegisterBackgroundWorker(&worker);
}

// One manager for each database that is a site of a multi-master group; it starts the others. It
// runs on a primary, from the moment that it is one.
void RegisterReplicationManager(const char* database) {
  BackgroundWorker worker = {};
  snprintf(worker.bgw_name, BGW_MAXLEN, "pgquorum replication manager of %s", database);
  strlcpy(worker.bgw_type, "pgquorum replication manager", BGW_MAXLEN);
  strlcpy(worker.bgw_library_name, "pgquorum_replication", BGW_MAXLEN);
  strlcpy(worker.bgw_function_name, "pgquorum_replication_manager_main", BGW_MAXLEN);
  worker.bgw_flags = BGWORKER_SHMEM_ACCESS | BGWORKER_BACKEND_DATABASE_CONNECTION;
  worker.bgw_start_time = BgWorkerStart_RecoveryFinished;
  worker.bgw_restart_time = 5;  // the database may not be there yet
  strlcpy(worker.bgw_extra, database, BGW_EXTRALEN);
  RegisterBackgroundWorker(&worker);
}

List* ReplicationDatabases() {
  List* databases = NIL;
  if (modules::IsActive(modules::Capability::kMultimaster)) {
    // The setting's check hook has accepted the list.
    SplitIdentifierString(pstrdup(guc::replication_databases), ',', &databases);
  }
  return databases;
}

}  // namespace

bool IsReplicationDatabase(const char* name) {
  const List* databases = ReplicationDatabases();
  for (int i = 0; i < list_length(databases); ++i) {
    if (strcmp(static_cast<const char*>(list_nth(databases, i)), name) == 0) {
      return true;
    }
  }
  return false;
}

int WorkersNeeded(bool member) {
  int needed = 0;
  for (const Worker& worker : kWorkers) {
    needed += Wanted(worker, member) ? 1 : 0;
  }
  return needed + list_length(ReplicationDatabases());
}

void RegisterWorkers(bool member) {
  int needed = WorkersNeeded(member);
  if (max_worker_processes < needed) {
    // The managers of sites come last, and the cluster works without them.
    const bool cluster_fits = max_worker_processes >= needed - list_length(ReplicationDatabases());
    ereport(member && !cluster_fits ? FATAL : WARNING,
            (errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
             errmsg("max_worker_processes is too low for pgquorum"),
             errdetail("pgquorum needs %d of them, the setting allows %d.", needed,
                       max_worker_processes),
             errhint("Set max_worker_processes to at least %d, more for parallel queries and other "
                     "extensions.",
                     needed)));
  }
  for (const Worker& worker : kWorkers) {
    if (Wanted(worker, member)) {
      Register(worker);
    }
  }
  ListCell* cell = nullptr;
  foreach (cell, ReplicationDatabases()) {
    RegisterReplicationManager(static_cast<char*>(lfirst(cell)));
  }
}

void RequestSharedMemory() {
  RequestAddinShmemSpace(shmem::Size(compat::ProcessSlots()));
  RequestAddinShmemSpace(shmem::SettingsMemorySize());
  RequestAddinShmemSpace(shmem::RouterMemorySize());
  RequestAddinShmemSpace(shmem::OutcomeMemorySize());
  RequestAddinShmemSpace(sizeof(sharding::SharedMemory));
  RequestAddinShmemSpace(replication::server::kSharedBytes);
}

}  // namespace pgquorum::resources
