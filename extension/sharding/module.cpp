// Entry point of the module of distributed tables.
#include "extension/sharding/commit_position.h"
#include "extension/sharding/plan/paths.h"
#include "extension/sharding/plan/pushdown.h"
#include "extension/sharding/plan/scan_node.h"
#include "extension/sharding/session/function_reach.h"
#include "extension/sharding/session/participant.h"
#include "extension/sharding/session/snapshot.h"
#include "extension/sharding/session/transaction.h"
#include "extension/sharding/shard/barrier.h"
#include "extension/sharding/shard/branches.h"
#include "extension/sharding/shard/server.h"
#include "extension/sharding/standby/admission.h"
#include "extension/sharding/standby/revocation.h"
#include "extension/sharding/standby/sequences.h"
#include "extension/sharding/table/copy_state.h"
#include "extension/sharding/table/ddl.h"
#include "extension/sharding/table/foreign_keys.h"
#include "extension/sharding/table/indexes.h"
#include "extension/sharding/table/row_versions.h"
#include "extension/sharding/table/rows.h"
#include "pgcommon/compat_module.h"
#include "pgcommon/capabilities.h"

namespace pgquorum::sharding {
namespace {

bool BeforeGate(XactEvent event) {
  if (event == XACT_EVENT_PRE_PREPARE) {
    MarkBranch();
  } else {
    OrderCommitOfStandby();
    EnterBarrier();
  }
  EndServedTransaction(true);
  SyncRewrittenTables();
  ForgetRows(true);
  return PrepareParticipants(event);
}

void AfterGate(XactEvent event) {
  if (event == XACT_EVENT_PRE_COMMIT) {
    CommitSoleWriter();
  } else if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_ABORT ||
             event == XACT_EVENT_PREPARE) {
    LeaveBarrier();
    EndParticipants(event == XACT_EVENT_COMMIT);
    GroupSnapshot::EndTransaction();
    ResetRowState();
  }
  if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_PREPARE) {
    ReportCommitPosition();
    NoteCommitOfStandby();
  } else if (event == XACT_EVENT_ABORT) {
    EndServedTransaction(false);
    ForgetRows(false);
    ForgetUpsert();
    AbortDdl();
  }
}

void AtSubtransaction(SubXactEvent event) {
  for (const int group : Participants()) {
    if (event == SUBXACT_EVENT_PRE_COMMIT_SUB) {
      At(group).CommitSubtransaction();
    } else if (event == SUBXACT_EVENT_ABORT_SUB) {
      At(group).AbortSubtransaction();
    }
  }
  if (event == SUBXACT_EVENT_ABORT_SUB) {
    ForgetUpsert();
    AbortDdl();
  }
}

// One that reads ordinary tables fixes the time for those that follow it.
bool MayReadGroups(Oid function) {
  return HasTables() && ReachOfFunction(function) != FunctionReach::kNoTable;
}

constexpr ModuleHooks kModuleHooks = {.plan = PlanWithFragments,
                                      .set_paths = SetDistributedPaths,
                                      .first_snapshot = GroupSnapshot::AtFirstSnapshot,
                                      .import_snapshot = ImportTransactionSnapshot,
                                      .export_snapshot = GroupSnapshot::Export,
                                      .may_read_groups = MayReadGroups,
                                      .before_stable_function = GroupSnapshot::BeforeStableFunction,
                                      .before_rule_action = GroupSnapshot::BeforeRuleAction,
                                      .after_start = AfterExecutorStart,
                                      .before_run = BeforeRun,
                                      .after_run = FlushWritesOf,
                                      .before_trigger = FlushEndedCopy,
                                      .settle_foreign_key = SettleForeignKey,
                                      .before_ddl = BeforeDdl,
                                      .after_ddl = AfterDdl,
                                      .before_catalog_change = BeginCatalogChange,
                                      .draw_value = DrawFromPrimary,
                                      .has_changes = [] { return !Writers().empty(); },
                                      .prepare = BeforeGate,
                                      .on_transaction = AfterGate,
                                      .on_subtransaction = AtSubtransaction};

}  // namespace

}  // namespace pgquorum::sharding

PGQUORUM_EXPORT const Pg_magic_struct* PG_MAGIC_FUNCTION_NAME(void) {
  static const Pg_magic_struct magic = PGQUORUM_MAGIC_DATA;
  return &magic;
}

// Single-user mode and pg_upgrade load it without the hooks. Using a table then raises.
PGQUORUM_EXPORT void _PG_init(void) {
  using namespace pgquorum;
  capabilities::RequireFromCore(capabilities::Capability::kSharding);
  if (sharding::Bridge* bridge = sharding::FindBridge();
      bridge != nullptr && strcmp(bridge->version, kVersion) == 0) {
    bridge->module = &sharding::kModuleHooks;
  }
}
