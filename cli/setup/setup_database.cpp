#include "cli/setup/setup_database.h"

#include "cli/common/console.h"
#include "cli/setup/node_config.h"

namespace pgquorum::cli {
namespace {

// Single-user mode goes on where initdb stopped, below FirstNormalObjectId. pg_dump and pg_upgrade
// would take objects with such OIDs for built-in ones.
constexpr char kSkipReservedOids[] =
    "DO $$ BEGIN WHILE pg_nextoid('pg_class', 'oid', 'pg_class_oid_index') < 16384 LOOP END LOOP; "
    "END $$";

constexpr char kCheckHbaFile[] =
    "DO $$ DECLARE r record; BEGIN FOR r IN SELECT * FROM pg_hba_file_rules WHERE type IS NULL "
    "LOOP "
    "RAISE 'invalid line in %: %', current_setting('hba_file'), r.error; END LOOP; END $$";

constexpr char kCheckConnectionsAllowed[] =
    "DO $$ BEGIN IF NOT (SELECT datallowconn AND datconnlimit <> 0 FROM pg_database "
    "WHERE datname = current_database()) THEN RAISE 'the database must accept connections: "
    "change its ALLOW_CONNECTIONS or CONNECTION LIMIT'; END IF; END $$";

std::string If(const std::string& condition, const std::string& statements) {
  return "DO $$ BEGIN IF " + condition + " THEN " + statements + "; END IF; END $$";
}

std::string RoleExists(const std::string& role) {
  return "to_regrole('" + role + "') IS NOT NULL";
}

constexpr char kOwnRoles[] = "SELECT oid FROM pg_roles WHERE starts_with(rolname, 'pgquorum_')";
constexpr char kOwnExtension[] = "SELECT oid FROM pg_extension WHERE extname = 'pgquorum'";

// One row: the OIDs of pgquorum's roles and extension, as an array.
Result<std::vector<std::string>> ExistingObjects(const SingleUser& server) {
  return server.Query(kServiceDatabase, std::string("SELECT ARRAY(") + kOwnRoles + " UNION ALL " +
                                            kOwnExtension + ")");
}

// Drops the extension and the roles, including those of its script, unless they are in `existing`.
std::vector<std::string> DropNewObjects(const std::string& existing) {
  const std::string is_new = " AND oid <> ALL ('" + existing + "')";
  return {If("EXISTS (" + (kOwnExtension + is_new) + ")", "DROP EXTENSION pgquorum"),
          "DO $$ DECLARE r regrole; BEGIN FOR r IN " + (kOwnRoles + is_new) +
              " LOOP EXECUTE format('DROP OWNED BY %s; DROP ROLE %1$s', r); END LOOP; END $$"};
}

Status CreateServiceDatabase(const SingleUser& server, UndoLog& undo) {
  const std::string name = kServiceDatabase;
  Say("  database " + name + ": created again, as nodes and the command line connect to it");
  undo.Add([=] { return server.Run("template0", {"DROP DATABASE IF EXISTS " + name}); });
  return server.Run("template0",
                    {kSkipReservedOids, "CREATE DATABASE " + name + " TEMPLATE template0"});
}

}  // namespace

Status PrepareDatabase(const SingleUser& server) {
  const std::string role = kReplicatorRole;
  const std::string database = kServiceDatabase;
  std::vector<std::string> sql = {
      "BEGIN",
      kCheckHbaFile,
      kCheckConnectionsAllowed,
      kSkipReservedOids,
      If("NOT " + RoleExists(role), "CREATE ROLE " + role),
      "ALTER ROLE " + role +
          " LOGIN REPLICATION NOSUPERUSER NOCREATEDB NOCREATEROLE NOBYPASSRLS PASSWORD NULL "
          "CONNECTION LIMIT -1",
      // Its own, as PUBLIC's is often revoked.
      "GRANT CONNECT ON DATABASE " + database + " TO " + role,
  };
  // What pg_rewind calls on its source.
  for (const char* function :
       {"pg_ls_dir(text, boolean, boolean)", "pg_stat_file(text, boolean)",
        "pg_read_binary_file(text)", "pg_read_binary_file(text, bigint, bigint, boolean)"}) {
    sql.push_back("GRANT EXECUTE ON FUNCTION " + std::string(function) + " TO " + role);
  }
  // The extension has schemas of its own. Registered in pg_catalog it needs no schema "public".
  sql.emplace_back("CREATE EXTENSION IF NOT EXISTS pgquorum SCHEMA pg_catalog");
  sql.push_back(
      If("to_regproc('system.configuration_files') IS NOT NULL",
         "GRANT EXECUTE ON FUNCTION system.configuration_files, system.read_block TO " + role));
  sql.emplace_back("COMMIT");
  return server.Run(database, sql);
}

Status PrepareAdoptedDatabase(const SingleUser& server, UndoLog& undo) {
  Result<std::vector<std::string>> existing = ExistingObjects(server);
  if (existing.status().sqlstate() == "3D000") {
    const Status created = CreateServiceDatabase(server, undo);
    existing = created.ok() ? ExistingObjects(server) : created;
  }
  if (!existing.ok()) {
    return existing.status();
  }
  undo.Add([=, drops = DropNewObjects(existing.value().at(0))] {
    return server.Run(kServiceDatabase, drops);
  });
  if (Status s = PrepareDatabase(server); !s.ok()) {
    return s;
  }
  // Last, as it is the one change that standbys notice: a member starts in recovery, which needs
  // the limits of its configuration in the control file.
  return SingleUser{server.installation, server.directory, {}}.Run(kServiceDatabase, {});
}

}  // namespace pgquorum::cli
