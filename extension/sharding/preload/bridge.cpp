// Also the dispatcher of set_rel_pathlist_hook.
#include "extension/router/proxy_login.h"
#include "extension/sharding/preload/bridge.h"

extern "C" {
#include "access/table.h"
#include "access/tableam.h"
#include "catalog/namespace.h"
#include "commands/defrem.h"
#include "optimizer/cost.h"
#include "storage/bufmgr.h"
#include "utils/lsyscache.h"
}

#include "extension/fusion/parallel/parallel_hint.h"
#include "extension/member/commit_gate.h"
#include "extension/hooks/hooks.h"
#include "extension/router/pooled_session.h"
#include "pgcommon/compat.h"
#include "pgcommon/guc.h"

namespace pgquorum::hooks {
namespace {

set_rel_pathlist_hook_type g_next_paths = nullptr;
const config_generic* g_parallel_workers = nullptr;

sharding::Bridge g_bridge = {.version = kVersion,
                             .refuse_writes = commit_gate::RefuseWrites,
                             .gate_is_open = commit_gate::IsOpen,
                             .redirect_to_primary = router::server::BeforeRefusalOfInstance,
                             .is_routed = [] { return router::server::g_purpose.has_value(); },
                             .serves_primary = [] { return router::server::g_serves_primary; },
                             .distributed_query = &guc::distributed_query,
                             .atomic_reads = &guc::distributed_atomic_reads,
                             .adaptive_dop = &guc::adaptive_dop,
                             .threshold_rows = &guc::distributed_query_threshold,
                             .broadcast_limit_kb = &guc::broadcast_limit,
                             .timeout_ms = &guc::shard_timeout,
                             .module = nullptr};

void OnPaths(PlannerInfo* root, RelOptInfo* rel, Index index, RangeTblEntry* entry) {
  if (g_next_paths != nullptr) {
    g_next_paths(root, rel, index, entry);
  }
  // Last: any other path would read the table's empty local indexes.
  if (g_bridge.module != nullptr) {
    g_bridge.module->set_paths(root, rel, index, entry);
  }
}

// Only the extension can have made the access method, and then it owns the schema.
bool HasShardingObjects() {
  return OidIsValid(get_am_oid(sharding::kAccessMethod, true));
}

bool MayHaveShardGroups() {
  const Oid id =
      HasShardingObjects()
          ? get_relname_relid("shard_group", get_namespace_oid("pgquorum_internal", true))
          : InvalidOid;
  Relation groups = OidIsValid(id) ? try_table_open(id, AccessShareLock) : nullptr;
  if (groups == nullptr) {
    return false;
  }
  const bool used = RelationGetNumberOfBlocks(groups) > 0;
  table_close(groups, AccessShareLock);
  return used;
}

const sharding::ModuleHooks* LoadSharding() {
  if (g_bridge.module == nullptr) {
    load_file(sharding::kModule, false);
  }
  if (g_bridge.module == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("the installed pgquorum is not the version that this server runs"),
                    errhint("Restart the server.")));
  }
  return g_bridge.module;
}

// The default of a role, database or server is meant for clients, not for background workers.
int ParallelWorkers() {
  const bool applies =
      max_parallel_workers_per_gather > 0 &&
      (!compat::AmBackgroundWorker() || g_parallel_workers->source == PGC_S_SESSION);
  return applies ? guc::parallel_workers : 0;
}

// A dump has the rows and the access method of a distributed table, but not its key or groups.
void RestoreAsOrdinaryTable(UtilityCall& call) {
  call.statement = static_cast<PlannedStmt*>(copyObjectImpl(call.statement));
  auto* create = castNode(CreateStmt, call.statement->utilityStmt);
  if (create->accessMethod == nullptr && create->partspec == nullptr) {
    create->accessMethod = pstrdup("heap");
    ereport(WARNING, (errmsg("creating \"%s\" as an ordinary table", create->relation->relname),
                      errhint("Distribute it with system.distribute_table().")));
  }
}

}  // namespace

const sharding::ModuleHooks* ShardingModule() {
  return g_bridge.module;
}

PlannedStmt* PlanDistributed(planner_hook_type planner, Query* query, const char* text, int options,
                             ParamListInfo parameters) {
  sharding::PlanRequest request = {planner, text, options, parameters,
                                   fusion::server::HintedDop(query, text)};
  if (request.parallel == 0) {
    request.parallel = ParallelWorkers();
  }
  if (request.parallel > 1 && query->hasAggs && commit_gate::IsOpen() && HasShardingObjects()) {
    LoadSharding();
  }
  return g_bridge.module != nullptr ? g_bridge.module->plan(query, request) : request.Plan(query);
}

bool BeforeDistributedDdl(UtilityCall& call) {
  Node* node = call.statement->utilityStmt;
  if (IsA(node, CreateStmt) && strcmp(default_table_access_method, sharding::kAccessMethod) == 0) {
    RestoreAsOrdinaryTable(call);
  }
  const bool changes =
      IsA(node, ReindexStmt) || IsA(node, TruncateStmt) || GetCommandLogLevel(node) == LOGSTMT_DDL;
  if (!changes || call.context == PROCESS_UTILITY_SUBCOMMAND || !MayHaveShardGroups()) {
    return false;
  }
  LoadSharding()->before_ddl(node);
  return true;
}

void InstallSharding() {
  *find_rendezvous_variable(sharding::kModule) = &g_bridge;
  g_parallel_workers = compat::FindSetting("pgquorum.parallel_workers");
  g_next_paths = set_rel_pathlist_hook;
  set_rel_pathlist_hook = OnPaths;
}

}  // namespace pgquorum::hooks
