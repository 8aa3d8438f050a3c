#include "extension/sharding/hooks/handlers.h"

extern "C" {
#include "access/table.h"
#include "access/tableam.h"
#include "access/xlog.h"
#include "catalog/namespace.h"
#include "commands/defrem.h"
#include "optimizer/cost.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
}

#include "extension/member/commit_gate.h"
#include "extension/member/standby_sequences.h"
#include "extension/sharding/hooks/catalog_changes.h"
#include "extension/sharding/hooks/decoding.h"
#include "extension/sharding/hooks/rule_actions.h"
#include "extension/sharding/hooks/snapshots.h"
#include "extension/sharding/hooks/standby_scope.h"
#include "extension/sharding/hooks/undistributed.h"
#include "extension/sharding/hooks/triggers.h"
#include "pgcommon/ask.h"
#include "pgcommon/compat.h"
#include "pgcommon/dump_session.h"
#include "pgcommon/guc.h"
#include "pgcommon/query_hint.h"
#include "pgcommon/sharding_hooks.h"
#include "pgcommon/sharding_snapshot.h"
#include "pgcommon/sharding_standby.h"
#include "extension/hooks/interfaces.h"
#include "extension/modules/entry.h"
#include "pgcommon/internal_table.h"

namespace pgquorum::sharding {
namespace {

const config_generic* g_parallel_workers = nullptr;

Bridge g_bridge = {.version = kVersion,
                   .refuse_writes = commit_gate::RefuseWrites,
                   .gate_is_open = commit_gate::IsOpen,
                   .redirect_to_primary = [] { hooks::g_router.redirect_to_primary(); },
                   .is_routed = [] { return hooks::g_router.is_routed(); },
                   .serves_primary = [] { return hooks::g_router.serves_primary(); },
                   .enter_standby_scope = EnterStandbyScope,
                   .refuse_on_standby = RaiseOutOfScope,
                   .announcements = {},
                   .unmixed_since = FirstCommandId,
                   .distributed_query = &guc::distributed_query,
                   .atomic_reads = &guc::distributed_atomic_reads,
                   .adaptive_dop = &guc::adaptive_dop,
                   .threshold_rows = &guc::distributed_query_threshold,
                   .broadcast_limit_kb = &guc::broadcast_limit,
                   .timeout_ms = &guc::shard_timeout,
                   .module = nullptr};

// A process that has not loaded the module has nothing for it to do.
template <auto kHook, typename... Arguments>
auto Forward(Arguments... arguments) -> decltype((g_bridge.module->*kHook)(arguments...)) {
  using Returned = decltype((g_bridge.module->*kHook)(arguments...));
  return g_bridge.module != nullptr ? (g_bridge.module->*kHook)(arguments...) : Returned();
}

// The default of a role, database or server is meant for clients, not for background workers.
int ParallelWorkers() {
  const bool applies =
      max_parallel_workers_per_gather > 0 &&
      (!compat::AmBackgroundWorker() || g_parallel_workers->source == PGC_S_SESSION);
  return applies ? guc::parallel_workers : 0;
}

// A dump has the rows and the access method of a distributed table, but not its key or groups.
void RestoreAsOrdinaryTable(pg::UtilityCall& call) {
  call.statement = static_cast<PlannedStmt*>(copyObjectImpl(call.statement));
  auto* create = castNode(CreateStmt, call.statement->utilityStmt);
  if (create->accessMethod == nullptr && create->partspec == nullptr) {
    create->accessMethod = pstrdup("heap");
    ereport(WARNING, (errmsg("creating \"%s\" as an ordinary table", create->relation->relname),
                      errhint("Distribute it with system.distribute_table().")));
  }
}

// A dump made with --clean drops the extension, and with it the shard groups, which it does not
// have.
bool RestoreDropsGroups(Node* node) {
  if (!IsA(node, DropStmt) || !pg::RestoresDump()) {
    return false;
  }
  const auto* drop = castNode(DropStmt, node);
  return drop->removeType == OBJECT_EXTENSION && list_length(drop->objects) == 1 &&
         strcmp(strVal(linitial(drop->objects)), "pgquorum") == 0 && MayHaveShardGroups() &&
         pg::AskAsSuperuser("SELECT 1 FROM pgquorum_internal.shard_group") != nullptr;
}

// Parsing opens no partition, and so does not load the module.
bool NamesPartitionedTable(const Query* query) {
  bool names = false;
  for (int i = 0; !names && i < list_length(query->rtable); ++i) {
    const RangeTblEntry* entry = list_nth_node(RangeTblEntry, query->rtable, i);
    names = entry->subquery != nullptr ? NamesPartitionedTable(entry->subquery)
                                       : entry->relkind == RELKIND_PARTITIONED_TABLE;
  }
  for (int i = 0; !names && i < list_length(query->cteList); ++i) {
    names = NamesPartitionedTable(
        castNode(Query, list_nth_node(CommonTableExpr, query->cteList, i)->ctequery));
  }
  return names;
}

PlannedStmt* PlanDistributed(planner_hook_type planner, Query* query, const char* text, int options,
                             ParamListInfo parameters) {
  PlanRequest request = {planner, text, options, parameters,
                         pg::HintedDop(pg::FindHint(query, text))};
  if (CoordinatesOnStandby()) {
    query = member::standby_sequences::RewriteIdentities(query);
  }
  if (g_bridge.module == nullptr && NamesPartitionedTable(query)) {
    CoordinatorModule();
  }
  if (request.parallel == 0) {
    request.parallel = ParallelWorkers();
  }
  if (request.parallel > 1 && query->hasAggs && commit_gate::IsOpen() && HasShardingObjects()) {
    LoadSharding();
  }
  // EXECUTE runs with the same snapshot. What functions read for an estimate does not count.
  const bool unread = ActiveSnapshotSet() && IsUnread(GetActiveSnapshot());
  const uint64 note = unread ? NoteOf(GetActiveSnapshot()) : kReadAlready;
  PlannedStmt* plan =
      g_bridge.module != nullptr ? g_bridge.module->plan(query, request) : request.Plan(query);
  if (unread) {
    SetNote(GetActiveSnapshot(), note);
  }
  return plan;
}

// An index build plans a query without a FROM clause. Its workers would have nothing to scan.
void BuildIndexesAlone(PlannerInfo* root, Oid id, RelOptInfo* rel) {
  if (root->parse->jointree == nullptr) {
    Relation table = table_open(id, NoLock);
    if (table->rd_rel->relam == get_am_oid(kAccessMethod, true)) {
      rel->rel_parallel_workers = 0;
    }
    table_close(table, NoLock);
  }
}

// True: the module is to be called when the statement has run.
bool BeforeDistributedDdl(pg::UtilityCall& call) {
  Node* node = call.statement->utilityStmt;
  if (IsA(node, CreateStmt) && strcmp(default_table_access_method, kAccessMethod) == 0) {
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

void RunDistributed(hooks::RunUtility next, pg::UtilityCall call) {
  Node* node = call.statement->utilityStmt;
  if (RestoreDropsGroups(node)) {
    ereport(WARNING, (errmsg("keeping extension \"pgquorum\" during the restore"),
                      errdetail("It holds the shard groups of this database.")));
    return;
  }
  const bool distributed = !IsA(node, TransactionStmt) && BeforeDistributedDdl(call);
  if (IsA(node, ExplainStmt)) {
    RunExplain(next, call);
  } else {
    next(call);
  }
  if (distributed) {
    g_bridge.module->after_ddl(node);
  } else if (IsA(node, CopyStmt)) {
    CheckUndistributedCopy(castNode(CopyStmt, node));
    Forward<&ModuleHooks::after_run>(nullptr);
  }
}

void RunOnMember(hooks::RunUtility next, pg::UtilityCall call) {
  CheckStandbyCopy(call.statement->utilityStmt);
  const ChangeReach held = BeginChangingStatement(call);
  RunDistributed(next, call);
  EndChangingStatement(held);
}

// The module may be loaded only by the statement's triggers.
void NoteMixedWrites(const QueryDesc* query) {
  if (query->operation == CMD_MERGE || query->plannedstmt->hasModifyingCTE) {
    g_bridge.unmixed_since = GetCurrentCommandId(false) + 1;
  }
}

void AnnounceRun(hooks::RunQuery next, hooks::QueryRun run) {
  Forward<&ModuleHooks::before_run>(run.query,
                                    run.count == 0 && ScanDirectionIsForward(run.direction));
  next(run);
}

void CountAnnouncement(Datum /*argument*/, Oid relation) {
  if (relation == Announcements::kRelation || !OidIsValid(relation)) {
    ++g_bridge.announcements.count;
    g_bridge.announcements.in_transaction |= IsTransactionOrTransactionBlock();
  }
}

void WatchAnnouncements() {
  if (MyProcPort != nullptr && RecoveryInProgress()) {
    g_bridge.announcements = {.count = 1, .in_transaction = modules::TransactionHasRun()};
    CacheRegisterRelcacheCallback(CountAnnouncement, 0);
  }
}

// The session may be older than the first shard group. What it has done is taken to be the worst.
void AssumeMissedEvents() {
  if (modules::TransactionHasRun()) {
    g_bridge.unmixed_since = GetCurrentCommandId(false) + 1;
    AssumeSnapshotsRead();
    AssumeOrdinaryTablesUsed();
  }
  NoteHeldAdvisoryLocks();
}

int64_t DrawOnStandby(Oid sequence) {
  CheckStandbyDraw();
  return LoadSharding()->draw_value(sequence);
}

void EndShardedTransaction(XactEvent event) {
  ForgetFirstSnapshot();
  Forward<&ModuleHooks::on_transaction>(event);
  LeaveStandbyScope();
  g_bridge.announcements.in_transaction = false;
  g_bridge.unmixed_since = FirstCommandId;
}

void AtShardedSubtransaction(SubXactEvent event) {
  Forward<&ModuleHooks::on_subtransaction>(event);
  if (event == SUBXACT_EVENT_ABORT_SUB) {
    NoteAbortedSubtransaction();
  }
}

void SendQueuedInserts(hooks::FinishQuery next, QueryDesc* query) {
  next(query);
  if (hooks::Writes(query)) {
    Forward<&ModuleHooks::after_run>(query->estate);
  }
}

void CheckShardedCommit(const hooks::Commit& /*commit*/) {
  if (!Forward<&ModuleHooks::has_changes>()) {
    return;
  }
  CheckStandbyCommit();
  if (hooks::g_fusion.has_changes()) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("a transaction cannot change both fusion tables and distributed tables"),
                    errhint("Use two transactions.")));
  }
}

}  // namespace

// Only the extension can have made the access method, and then it owns the schema.
bool HasShardingObjects() {
  return OidIsValid(get_am_oid(kAccessMethod, true));
}

bool MayHaveShardGroups() {
  return HasShardingObjects() && pg::MayHaveInternalRow("shard_group");
}

const ModuleHooks* LoadSharding() {
  if (g_bridge.module == nullptr) {
    load_file(kModule, false);
  }
  if (g_bridge.module == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("the installed pgquorum is not the version that this server runs"),
                    errhint("Restart the server.")));
  }
  return g_bridge.module;
}

const ModuleHooks* CoordinatorModule() {
  if (g_bridge.module == nullptr && MyBackendType == B_BACKEND && !IsBinaryUpgrade &&
      MayHaveShardGroups()) {
    load_file(kModule, false);
  }
  return g_bridge.module;
}

namespace {

void AttachSharding(bool member) {
  *find_rendezvous_variable(kModule) = &g_bridge;
  g_parallel_workers = compat::FindSetting("pgquorum.parallel_workers");
  hooks::Handlers handlers = {};
  handlers.plan = PlanDistributed;
  handlers.describe_relation = BuildIndexesAlone;
  handlers.before_decode = WarnOfDistributedRows;
  handlers.set_paths = Forward<&ModuleHooks::set_paths>;
  handlers.watches_function = [](Oid function) {
    AnnounceIfTrigger(function);
    return WatchesStableFunction(function);
  };
  handlers.before_function = [](FmgrInfo* function) {
    AnnounceIfTrigger(function->fn_oid);
    CoverFunction(function->fn_oid);
  };
  handlers.access_object = [](ObjectAccessType access, Oid, Oid object, int) {
    if (access == OAT_FUNCTION_EXECUTE) {
      NoteAdvisoryLock(object);
      CoverFunction(object);
    }
  };
  handlers.after_query_start = [](const hooks::QueryStart& start) {
    CoverFirstSnapshot(start.query->snapshot, start.query->estate);
    CoverStableTriggers(start.query->estate);
    Forward<&ModuleHooks::after_start>(start.query);
    CheckUndistributedTables(start.query);
    NoteSnapshotRead(start.query);
    NoteMixedWrites(start.query);
  };
  handlers.run_query = AnnounceRun;
  handlers.finish_query = SendQueuedInserts;
  handlers.run_utility = member ? RunOnMember : RunDistributed;
  handlers.check_commit = CheckShardedCommit;
  handlers.prepare_commit = [](hooks::Commit& commit) {
    commit.needs_quorum |= Forward<&ModuleHooks::prepare>(commit.event());
  };
  handlers.decide_commit = [](const hooks::Commit& commit) {
    Forward<&ModuleHooks::on_transaction>(commit.event());
  };
  handlers.end_transaction = EndShardedTransaction;
  handlers.subtransaction = AtShardedSubtransaction;
  hooks::g_sharding.has_changes = Forward<&ModuleHooks::has_changes>;
  AddSnapshotHandlers(handlers);
  WrapForeignKeyTriggers();
  if (member) {
    SetStandbyHandlers(handlers);
    WatchDirectChanges(handlers);
    WatchAnnouncements();
    member::standby_sequences::AddSource({CoordinatesOnStandby, DrawOnStandby});
  }
  AssumeMissedEvents();
  hooks::Attach(hooks::Part::kSharding, handlers);
}

}  // namespace
}  // namespace pgquorum::sharding

PGQUORUM_MODULE(pgquorum::sharding::AttachSharding);
