#include "extension/sharding/hooks/catalog_changes.h"

extern "C" {
#include "catalog/namespace.h"
#include "catalog/pg_inherits.h"
#include "tcop/utility.h"
#include "utils/acl.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
}

#include <algorithm>
#include <string_view>

#include "extension/hooks/builtin_table.h"
#include "extension/sharding/hooks/handlers.h"
#include "pgcommon/sequence_state.h"
#include "pgcommon/sharding_standby.h"

namespace pgquorum::sharding {
namespace {

template <typename T, typename Test>
bool HoldsForAll(const List* list, Test test) {
  for (int i = 0; i < list_length(list); ++i) {
    if (!test(static_cast<T*>(list_nth(list, i)))) {
      return false;
    }
  }
  return true;
}

bool NamesTemporaryTable(const RangeVar* name) {
  const Oid relation = RangeVarGetRelid(name, NoLock, true);
  return OidIsValid(relation) && isTempNamespace(get_rel_namespace(relation));
}

bool NamesOrdinaryTable(const RangeVar* name) {
  const Oid relation = RangeVarGetRelid(name, NoLock, true);
  return StorageOf(relation) == Storage::kOrdinary && !has_subclass(relation);
}

bool ConcernsLogin(const DefElem* option) {
  constexpr std::array<std::string_view, 4> kOptions = {"canlogin", "connectionlimit", "password",
                                                        "validUntil"};
  return std::ranges::count(kOptions, option->defname) != 0;
}

// A new permanent table is not: it can hide another in the search path.
bool IsHarmlessToStandbys(Node* statement) {
  switch (nodeTag(statement)) {
    case T_AlterDatabaseSetStmt:
    case T_AlterRoleSetStmt:
    case T_AlterSystemStmt:
    case T_CommentStmt:
    case T_CreatedbStmt:
    case T_DropdbStmt:
    case T_RefreshMatViewStmt:
      return true;
    case T_AlterRoleStmt:
      return HoldsForAll<DefElem>(castNode(AlterRoleStmt, statement)->options, ConcernsLogin);
    case T_CreateRoleStmt:
      return HoldsForAll<DefElem>(castNode(CreateRoleStmt, statement)->options, ConcernsLogin);
    case T_CreateStmt:
      return castNode(CreateStmt, statement)->relation->relpersistence == RELPERSISTENCE_TEMP;
    case T_CreateTableAsStmt:
      return castNode(CreateTableAsStmt, statement)->into->rel->relpersistence ==
             RELPERSISTENCE_TEMP;
    case T_DropStmt:
      return castNode(DropStmt, statement)->removeType == OBJECT_TABLE &&
             HoldsForAll<List>(castNode(DropStmt, statement)->objects, [](List* name) {
               return NamesTemporaryTable(makeRangeVarFromNameList(name));
             });
    case T_GrantStmt:
      return castNode(GrantStmt, statement)->objtype == OBJECT_DATABASE;
    case T_IndexStmt:
      return NamesTemporaryTable(castNode(IndexStmt, statement)->relation);
    case T_LockStmt:
      return castNode(LockStmt, statement)->mode < ShareLock ||
             HoldsForAll<RangeVar>(castNode(LockStmt, statement)->relations, NamesOrdinaryTable);
    default:
      return GetCommandLogLevel(statement) != LOGSTMT_DDL;
  }
}

bool ChangesRoles(Node* statement) {
  switch (nodeTag(statement)) {
    case T_AlterRoleStmt:
    case T_CreateRoleStmt:
    case T_DropOwnedStmt:
    case T_DropRoleStmt:
    case T_GrantRoleStmt:
    case T_ReassignOwnedStmt:
      return true;
    case T_AlterOwnerStmt:
      return castNode(AlterOwnerStmt, statement)->objectType == OBJECT_DATABASE;
    case T_GrantStmt:
      return castNode(GrantStmt, statement)->objtype == OBJECT_PARAMETER_ACL;
    case T_RenameStmt:
      return castNode(RenameStmt, statement)->renameType == OBJECT_ROLE;
    default:
      return false;
  }
}

// Whatever changes a catalog counts, unless it is known to be harmless.
ChangeReach ReachOfChange(Node* statement) {
  return IsHarmlessToStandbys(statement) ? ChangeReach::kNone
         : ChangesRoles(statement)       ? ChangeReach::kServer
                                         : ChangeReach::kDatabase;
}

bool MayReachStandbys(ChangeReach reach) {
  return reach != ChangeReach::kNone && !TransactionStartedDuringRecovery() &&
         (reach == ChangeReach::kServer ? OidIsValid(get_role_oid("pgquorum_coordinator", true))
                                        : HasShardingObjects());
}

// The lock is needed also without groups: they may come before the transaction ends.
void ExcludeStandbys(ChangeReach reach) {
  const LOCKTAG tag = CatalogChangeTag(reach);
  LockAcquire(&tag, RowExclusiveLock, false, false);
  if (reach == ChangeReach::kServer && StandbysCoordinate()) {
    LoadSharding()->before_catalog_change(reach);
  } else if (MayHaveShardGroups()) {
    LoadSharding()->before_catalog_change(ChangeReach::kDatabase);
  }
}

void BeforeCatalogWrite(Oid table) {
  if (table < FirstUnpinnedObjectId && MayReachStandbys(ChangeReach::kServer)) {
    ExcludeStandbys(ChangeReach::kServer);
  }
}

Datum VoidCachedValues(PGFunction next, FunctionCallInfo fcinfo) {
  const Datum value = next(fcinfo);
  if (pg::SequenceDefinition(PG_GETARG_OID(0)).seqcache > 1 &&
      MayReachStandbys(ChangeReach::kDatabase)) {
    ExcludeStandbys(ChangeReach::kDatabase);
  }
  return value;
}

}  // namespace

ChangeReach BeginChangingStatement(const pg::UtilityCall& call) {
  Node* node = call.statement->utilityStmt;
  const bool may_change = !IsA(node, TransactionStmt) && call.context != PROCESS_UTILITY_SUBCOMMAND;
  const ChangeReach reach = may_change ? ReachOfChange(node) : ChangeReach::kNone;
  if (!MayReachStandbys(reach)) {
    return ChangeReach::kNone;
  }
  ExcludeStandbys(reach);
  if (call.context != PROCESS_UTILITY_TOPLEVEL || IsTransactionBlock()) {
    return ChangeReach::kNone;
  }
  const LOCKTAG tag = CatalogChangeTag(reach);
  LockAcquire(&tag, RowExclusiveLock, true, false);
  return reach;
}

void EndChangingStatement(ChangeReach held) {
  if (held != ChangeReach::kNone) {
    const LOCKTAG tag = CatalogChangeTag(held);
    LockAcquire(&tag, RowExclusiveLock, false, false);
    LockRelease(&tag, RowExclusiveLock, true);
  }
}

void WatchDirectChanges(hooks::Handlers& handlers) {
  handlers.before_table_write = BeforeCatalogWrite;
  hooks::AroundBuiltin<hooks::Layer::kSharding, F_SETVAL_REGCLASS_INT8, VoidCachedValues>();
  hooks::AroundBuiltin<hooks::Layer::kSharding, F_SETVAL_REGCLASS_INT8_BOOL, VoidCachedValues>();
}

}  // namespace pgquorum::sharding
