#include "extension/member/vacate_database.h"

extern "C" {
#include "access/xact.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_database.h"
#include "commands/dbcommands.h"
#include "commands/defrem.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/syscache.h"
}

#include <csignal>
#include <string_view>

#include "extension/resources.h"
#include "pgcommon/compat.h"

namespace pgquorum::member {
namespace {

// The name of the database that the statement needs to itself, or null.
const char* DatabaseNeededAlone(Node* statement) {
  const auto find = [](List* options, const char* name) -> DefElem* {
    for (int i = 0; i < list_length(options); ++i) {
      if (DefElem* option = list_nth_node(DefElem, options, i);
          strcmp(option->defname, name) == 0 && option->arg != nullptr) {
        return option;
      }
    }
    return nullptr;
  };
  if (IsA(statement, CreatedbStmt)) {
    DefElem* source = find(castNode(CreatedbStmt, statement)->options, "template");
    return source != nullptr ? defGetString(source) : "template1";
  }
  if (IsA(statement, AlterDatabaseStmt)) {
    const auto* alter = castNode(AlterDatabaseStmt, statement);
    return find(alter->options, "tablespace") != nullptr ? alter->dbname : nullptr;
  }
  if (IsA(statement, RenameStmt) &&
      castNode(RenameStmt, statement)->renameType == OBJECT_DATABASE) {
    return castNode(RenameStmt, statement)->subname;
  }
  return nullptr;
}

bool MayCreateDatabases() {
  bool may = superuser();
  if (HeapTuple role = SearchSysCache1(AUTHOID, ObjectIdGetDatum(GetUserId()))) {
    may |= reinterpret_cast<Form_pg_authid>(GETSTRUCT(role))->rolcreatedb;
    ReleaseSysCache(role);
  }
  return may;
}

// Any other role gets the server's own error, and disturbs no worker.
bool IsPermitted(Node* statement, Oid database) {
  HeapTuple tuple = SearchSysCache1(DATABASEOID, ObjectIdGetDatum(database));
  if (tuple == nullptr) {
    return false;
  }
  const auto* row = reinterpret_cast<Form_pg_database>(GETSTRUCT(tuple));
  const bool has_right = (IsA(statement, CreatedbStmt) && row->datistemplate) ||
                         has_privs_of_role(GetUserId(), row->datdba);
  ReleaseSysCache(tuple);
  return has_right && (IsA(statement, AlterDatabaseStmt) || MayCreateDatabases());
}

// Also the stream to another site, whose apply worker connects again.
bool IsRestartable(const PgBackendStatus& process) {
  if (process.st_backendType != B_BG_WORKER) {
    return std::string_view(process.st_appname).starts_with("pgquorum site ");
  }
  const char* type = GetBackgroundWorkerTypeByPid(process.st_procpid);
  const std::string_view name = type != nullptr ? type : "";
  return name.starts_with("pgquorum replication") || name.starts_with("pgquorum sharding");
}

void TerminateWorkers(Oid database) {
  pgstat_clear_backend_activity_snapshot();
  for (int i = 1; i <= pgstat_fetch_stat_numbackends(); ++i) {
    const PgBackendStatus& process = compat::BackendStatusAt(i)->backendStatus;
    if (process.st_databaseid == database && process.st_procpid != MyProcPid &&
        IsRestartable(process)) {
      kill(process.st_procpid, SIGTERM);
    }
  }
  pgstat_clear_backend_activity_snapshot();
}

}  // namespace

void VacateDatabase(Node* statement) {
  const char* name = DatabaseNeededAlone(statement);
  if (name == nullptr || XactReadOnly) {
    return;
  }
  const bool copies = IsA(statement, CreatedbStmt);
  const Oid database = get_database_oid(name, true);
  const bool misplaced = (!copies && database == MyDatabaseId) ||
                         (!IsA(statement, RenameStmt) && IsTransactionBlock());
  if (misplaced || !IsPermitted(statement, database)) {
    return;
  }
  if (IsA(statement, RenameStmt) && resources::IsReplicationDatabase(name)) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_IN_USE),
                    errmsg("cannot rename database \"%s\" while it is listed in "
                           "pgquorum.replication_databases",
                           name),
                    errdetail("The workers of a multi-master site find their database by name."),
                    errhint("List the new name in its place, and restart the server.")));
  }
  // The lock that the statement takes anyway. It keeps the workers' successors out.
  LockSharedObject(DatabaseRelationId, database, 0, copies ? ShareLock : AccessExclusiveLock);
  TerminateWorkers(database);
}

}  // namespace pgquorum::member
