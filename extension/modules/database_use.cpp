#include "extension/modules/database_use.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xlog.h"
#include "catalog/pg_depend.h"
#include "commands/defrem.h"
#include "commands/extension.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/syscache.h"
}

#include "extension/member/commit_gate.h"
#include "extension/modules/loader.h"
#include "pgcommon/coordinator_mark.h"
#include "pgcommon/dump_session.h"
#include "pgcommon/extension_presence.h"
#include "pgcommon/guc.h"
#include "pgcommon/internal_table.h"
#include "pgcommon/query_hint.h"
#include "pgcommon/sharding_hooks.h"
#include "pgcommon/sharding_standby.h"
#include "pgcommon/shmem.h"

namespace pgquorum::modules {

bool g_mark_is_stale = false;

namespace {

bool g_storage_lacks_module = false;
capabilities::Set g_without_data;

bool HasExtension() {
  return pg::LookForExtension() == pg::Presence::kPresent;
}

// Whether `probe` finds data of an inactive capability. On a primary, it need not look again after
// finding none: sites and fusion tables need a setting, and a first shard group changes the mark.
template <typename Probe>
bool FindsData(Capability capability, Probe probe) {
  const std::size_t index = capabilities::IndexOf(capability);
  if (IsActive(capability) || g_without_data[index]) {
    return false;
  }
  const bool on_primary = !RecoveryInProgress();
  const bool found = HasExtension() && probe();
  g_without_data[index] = !found && on_primary;
  return found;
}

// For a capability that is in use while `table` has a row. `needed`: the caller cannot go on
// without it.
void FollowTable(Capability capability, const char* table, bool needed) {
  if (FindsData(capability, [table] { return pg::MayHaveInternalRow(table); }) &&
      !TryActivate(capability) && needed && pg::HasInternalRow(table)) {
    Activate(capability);
  }
}

// A restored copy of a site is one too, although pgquorum.replication_databases does not list it.
void FollowSite(bool needed) {
  FollowTable(Capability::kMultimaster, "replication_group", needed);
}

bool SkipsTriggers() {
  return SessionReplicationRole == SESSION_REPLICATION_ROLE_REPLICA;
}

// A standby without a storage learns of fusion tables by WAL alone, and may be promoted.
bool HasFusionTable() {
  const Oid method = get_table_am_oid("fusion", true);
  if (!OidIsValid(method)) {
    return false;
  }
  std::array<ScanKeyData, 2> keys;
  ScanKeyInit(keys.data(), Anum_pg_depend_refclassid, BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(AccessMethodRelationId));
  ScanKeyInit(&keys[1], Anum_pg_depend_refobjid, BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(method));
  Relation dependencies = table_open(DependRelationId, AccessShareLock);
  SysScanDesc scan =
      systable_beginscan(dependencies, DependReferenceIndexId, true, nullptr, 2, keys.data());
  const bool found = systable_getnext(scan) != nullptr;
  systable_endscan(scan);
  table_close(dependencies, AccessShareLock);
  return found;
}

// Coordinating standbys must be stopped before a catalog changes, also by a change of roles in
// another database. If there are none yet, the lock keeps them away until the transaction ends.
void FollowCatalogChange() {
  if (IsActive(Capability::kSharding) || RecoveryInProgress() ||
      shmem::Attach()->boot.mode == shared::Mode::kStandalone) {
    return;
  }
  const LOCKTAG tag = sharding::CatalogChangeTag(sharding::ChangeReach::kServer);
  LockAcquire(&tag, RowExclusiveLock, false, false);
  if (sharding::StandbysCoordinate() && sharding::MarkedDatabases() != NIL) {
    LockRelease(&tag, RowExclusiveLock, false);
    Activate(Capability::kSharding);
  }
}

void FollowSchemaChange(Node* statement) {
  AcceptInvalidationMessages();  // The transaction may have been idle since before the first group.
  FollowCoordinatorMark();
  // A dump of a coordinator names this method, and its tables are restored as ordinary ones.
  if (IsA(statement, CreateStmt) &&
      strcmp(default_table_access_method, sharding::kAccessMethod) == 0) {
    Activate(Capability::kSharding);
  }
  // The catalogs of another database cannot be read from here.
  const bool copies_or_drops = IsA(statement, CreatedbStmt) || IsA(statement, DropdbStmt);
  if ((copies_or_drops && g_storage_lacks_module) ||
      FindsData(Capability::kFusion, HasFusionTable)) {
    Activate(Capability::kFusion);
  }
  FollowSite(true);
  FollowTable(Capability::kSharding, "shard_group", true);
  FollowCatalogChange();
}

}  // namespace

void WatchCoordinatorMark() {
  const auto note_change = [](Datum own, int /*cache*/, uint32 changed) {
    g_mark_is_stale = g_mark_is_stale || changed == 0 || changed == DatumGetUInt32(own);
  };
  CacheRegisterSyscacheCallback(
      DATABASEOID, note_change,
      UInt32GetDatum(GetSysCacheHashValue1(DATABASEOID, ObjectIdGetDatum(MyDatabaseId))));
  if (sharding::IsOwnDatabaseMarked()) {
    TryActivate(Capability::kSharding);
  }
}

// The groups may have come and gone while an old snapshot was kept, which their table still shows.
void ReadCoordinatorMark() {
  if (IsTransactionState()) {
    g_mark_is_stale = false;
    g_without_data.reset(capabilities::IndexOf(Capability::kSharding));
    FollowTable(Capability::kSharding, "shard_group", false);
  }
}

// Without the module the query runs here alone, as it does without a standby.
void FollowParallelQuery(const Query& query, const char* text) {
  if (query.hasAggs && !IsActive(Capability::kSharding) &&
      (guc::parallel_workers > 1 || pg::HintedDop(pg::FindHint(&query, text)) > 1) &&
      commit_gate::IsOpen() && HasExtension()) {
    TryActivate(Capability::kSharding);
  }
}

void FollowReadLevel() {
  if (guc::read_level != guc::read_level_local) {
    FollowSite(true);
  }
}

void FollowTableWrite(Oid table) {
  if (SkipsTriggers()) {
    FollowSite(true);
  }
  if (table < FirstUnpinnedObjectId) {
    FollowCatalogChange();
  }
}

void FollowUtility(const pg::UtilityCall& call) {
  Node* statement = call.statement->utilityStmt;
  if (call.context == PROCESS_UTILITY_SUBCOMMAND || creating_extension) {
    return;
  }
  switch (nodeTag(statement)) {
    case T_AlterSystemStmt:
    case T_ExecuteStmt:
    case T_PrepareStmt:
      break;
    case T_VariableSetStmt:
      if (pg::RestoresDump()) {
        FollowSite(false);
      }
      break;
    case T_CopyStmt:
      FollowSite(guc::read_level != guc::read_level_local);
      break;
    case T_VacuumStmt:
      FollowSite(false);
      break;
    case T_TruncateStmt:
    case T_ReindexStmt:
      FollowSchemaChange(statement);
      break;
    default:
      if (GetCommandLogLevel(statement) == LOGSTMT_DDL) {
        FollowSchemaChange(statement);
      }
  }
}

void NoteStorageWithoutModule() {
  g_storage_lacks_module = true;
}

}  // namespace pgquorum::modules
