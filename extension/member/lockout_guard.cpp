#include "extension/member/lockout_guard.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_database.h"
#include "catalog/pg_namespace_d.h"
#include "catalog/pg_tablespace_d.h"
#include "commands/dbcommands.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/syscache.h"
}

#include <algorithm>
#include <array>

#include "pgcommon/compat.h"

namespace pgquorum::member::lockout_guard {
namespace {

constexpr char kMemberRole[] = "pgquorum_replicator";
constexpr char kMemberDatabase[] = "postgres";

// What the catalogs say now. All false for a role or database that does not exist.
struct Access {
  bool role_exists;
  bool may_log_in;
  bool may_replicate;
  bool role_is_unlimited;
  bool database_exists;
  bool database_is_open;
  bool may_connect;
  bool may_rewind;
  bool has_admin_roles;
};

struct Need {
  bool Access::*met;
  const char* detail;
  const char* hint;
};

constexpr char kLeaveRole[] =
    "Leave this role out. It has no password, and pg_hba.conf admits it only with the certificate "
    "of a member.";
constexpr char kLeaveDatabase[] =
    "To keep other roles out, use REVOKE CONNECT ON DATABASE postgres FROM PUBLIC.";
constexpr char kLeavePrivileges[] =
    "Leave this role out of the statement. If it has the privilege through PUBLIC or another role, "
    "grant it to pgquorum_replicator first.";

// A cause comes before its effects.
constexpr auto kNeeds = std::to_array<Need>({
    {&Access::role_exists, "Members connect to each other as role \"pgquorum_replicator\".",
     kLeaveRole},
    {&Access::may_log_in, "Role \"pgquorum_replicator\" needs LOGIN: standbys connect as it.",
     kLeaveRole},
    {&Access::may_replicate,
     "Role \"pgquorum_replicator\" needs REPLICATION: standbys stream as it.", kLeaveRole},
    {&Access::role_is_unlimited,
     "Role \"pgquorum_replicator\" must have no connection limit: all members share it.",
     kLeaveRole},
    {&Access::database_exists, "Members connect to database \"postgres\".", kLeaveDatabase},
    {&Access::database_is_open,
     "Database \"postgres\" must accept connections: members connect to it.", kLeaveDatabase},
    {&Access::may_connect, "Role \"pgquorum_replicator\" needs CONNECT on database \"postgres\".",
     kLeavePrivileges},
    {&Access::may_rewind,
     "To rewind a former primary, role \"pgquorum_replicator\" needs schema pg_catalog, table "
     "pg_tablespace, and the functions pg_ls_dir, pg_stat_file, pg_read_binary_file and "
     "pg_tablespace_location.",
     kLeavePrivileges},
    {&Access::has_admin_roles,
     "Nodes that serve no clients know the roles \"pgquorum_admin\", \"pgquorum_operator\" and "
     "\"pgquorum_monitor\" by their names.",
     "Create a role with a name of your choice, and grant it one of these."},
});

bool HasPrivilege(PGFunction has_privilege, Oid role, Oid object, const char* privilege) {
  return DatumGetBool(DirectFunctionCall3(has_privilege, ObjectIdGetDatum(role),
                                          ObjectIdGetDatum(object),
                                          CStringGetTextDatum(privilege)));
}

bool MayRewind(Oid role) {
  constexpr auto kFunctions = std::to_array<Oid>(
      {F_PG_LS_DIR_TEXT_BOOL_BOOL, F_PG_STAT_FILE_TEXT_BOOL, F_PG_READ_BINARY_FILE_TEXT,
       F_PG_READ_BINARY_FILE_TEXT_INT8_INT8_BOOL, F_PG_TABLESPACE_LOCATION});
  return HasPrivilege(has_schema_privilege_id_id, role, PG_CATALOG_NAMESPACE, "USAGE") &&
         HasPrivilege(has_table_privilege_id_id, role, TableSpaceRelationId, "SELECT") &&
         std::ranges::all_of(kFunctions, [role](Oid function) {
           return HasPrivilege(has_function_privilege_id_id, role, function, "EXECUTE");
         });
}

bool RoleExists(const char* name) {
  return OidIsValid(get_role_oid(name, true));
}

Access ReadAccess() {
  Access access = {};
  const Oid role = get_role_oid(kMemberRole, true);
  if (HeapTuple tuple = SearchSysCache1(AUTHOID, ObjectIdGetDatum(role))) {
    const auto* row = reinterpret_cast<Form_pg_authid>(GETSTRUCT(tuple));
    access.role_exists = true;
    access.may_log_in = row->rolcanlogin;
    access.may_replicate = row->rolreplication || row->rolsuper;
    access.role_is_unlimited = row->rolconnlimit < 0;
    ReleaseSysCache(tuple);
  }
  const Oid database = get_database_oid(kMemberDatabase, true);
  if (HeapTuple tuple = SearchSysCache1(DATABASEOID, ObjectIdGetDatum(database))) {
    const auto* row = reinterpret_cast<Form_pg_database>(GETSTRUCT(tuple));
    access.database_exists = true;
    access.database_is_open = row->datallowconn && row->datconnlimit != 0;
    ReleaseSysCache(tuple);
  }
  if (access.role_exists && access.database_exists) {
    access.may_connect = compat::MayConnect(database, role);
    access.may_rewind = database == MyDatabaseId && MayRewind(role);
  }
  access.has_admin_roles = RoleExists("pgquorum_admin") && RoleExists("pgquorum_operator") &&
                           RoleExists("pgquorum_monitor");
  return access;
}

void RefuseLoss(const Access& before, const Access& after) {
  for (const Need& need : kNeeds) {
    if (before.*need.met && !(after.*need.met)) {
      ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                      errmsg("this statement would take away access that the cluster needs"),
                      errdetail_internal("%s", need.detail), errhint("%s", need.hint)));
    }
  }
}

bool CanChangeAccess(const Node* statement) {
  switch (nodeTag(statement)) {
    case T_AlterDatabaseStmt:
    case T_AlterRoleStmt:
    case T_DropOwnedStmt:
    case T_DropRoleStmt:
    case T_GrantRoleStmt:
    case T_GrantStmt:
    case T_ReassignOwnedStmt:
    case T_AlterOwnerStmt:
      return true;
    case T_RenameStmt: {
      const ObjectType type = reinterpret_cast<const RenameStmt*>(statement)->renameType;
      return type == OBJECT_ROLE || type == OBJECT_DATABASE;
    }
    default:
      return false;
  }
}

// No abort brings the files of a database back. Who may not drop it gets the server's own error.
void RefuseDrop(const DropdbStmt& statement) {
  if (strcmp(statement.dbname, kMemberDatabase) != 0) {
    return;
  }
  const Oid database = get_database_oid(kMemberDatabase, true);
  if (HeapTuple tuple = SearchSysCache1(DATABASEOID, ObjectIdGetDatum(database))) {
    const Oid owner = reinterpret_cast<Form_pg_database>(GETSTRUCT(tuple))->datdba;
    ReleaseSysCache(tuple);
    const Access before = ReadAccess();
    Access after = before;
    after.database_exists = !has_privs_of_role(GetUserId(), owner);
    RefuseLoss(before, after);
  }
}

// Failover needs none of the extension's objects, so the statement may succeed.
void WarnOfDroppedExtension(const DropStmt& statement) {
  const bool here = MyDatabaseId == get_database_oid(kMemberDatabase, true);
  if (here && list_member(statement.objects, makeString(pstrdup("pgquorum")))) {
    ereport(WARNING,
            (errmsg("this server stays a member of its cluster"),
             errdetail("Without the extension in this database, pgquorum cluster status and the "
                       "other commands do not work."),
             errhint("CREATE EXTENSION pgquorum brings them back.")));
  }
}

}  // namespace

void Run(hooks::RunUtility next, pg::UtilityCall call) {
  Node* statement = call.statement->utilityStmt;
  if (IsA(statement, DropdbStmt)) {
    RefuseDrop(*castNode(DropdbStmt, statement));
  }
  if (!CanChangeAccess(statement)) {
    next(call);
    if (IsA(statement, DropStmt) && castNode(DropStmt, statement)->removeType == OBJECT_EXTENSION) {
      WarnOfDroppedExtension(*castNode(DropStmt, statement));
    }
    return;
  }
  const Access before = ReadAccess();
  next(call);
  CommandCounterIncrement();
  RefuseLoss(before, ReadAccess());
}

}  // namespace pgquorum::member::lockout_guard
