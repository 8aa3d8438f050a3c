#include "extension/sharding/preload/catalog_changes.h"

extern "C" {
#include "catalog/namespace.h"
#include "catalog/pg_inherits.h"
#include "tcop/utility.h"
#include "utils/lsyscache.h"
}

#include <algorithm>
#include <string_view>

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

}  // namespace

ChangeReach ReachOfChange(Node* statement) {
  return IsHarmlessToStandbys(statement) ? ChangeReach::kNone
         : ChangesRoles(statement)       ? ChangeReach::kServer
                                         : ChangeReach::kDatabase;
}

}  // namespace pgquorum::sharding
