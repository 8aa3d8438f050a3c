#include "cli/doctor/stored_logins.h"

#include "base/quoting.h"
#include "cli/common/console.h"
#include "cli/common/nodes.h"

namespace pgquorum::cli::doctor {
namespace {

constexpr char kDatabasesWithLogins[] = R"(
  SELECT datname FROM pg_catalog.pg_database
  WHERE datallowconn AND datconnlimit <> -2 AND (
    pg_catalog.to_regrole('pgquorum_coordinator') IN (SELECT grantee FROM pg_catalog.aclexplode(datacl))
    OR datname::text IN (SELECT btrim(listed) FROM pg_catalog.pg_settings, string_to_table(setting, ',') listed
                         WHERE name = 'pgquorum.replication_databases'))
  ORDER BY 1)";

Result<Rows> AskDatabase(const Connection& through, const std::string& database) {
  Result<Connection> connection = Connection::Open(
      through.Conninfo() + " dbname=" + QuoteConninfo(database), Statements::kOurs);
  Result<Rows> installed =
      connection.ok() ? connection.value().Query(
                            "SELECT FROM pg_catalog.pg_extension WHERE extname = 'pgquorum'")
                      : connection.status();
  if (!installed.ok() || installed.value().values.empty()) {
    return installed;
  }
  return AskMember(connection.value(), "SELECT * FROM pgquorum_internal.privileged_logins()");
}

}  // namespace

Result<Names> AskPrivilegedLogins(Connection& connection) {
  const Result<Rows> databases = connection.Query(kDatabasesWithLogins);
  if (!databases.ok()) {
    return databases.status();
  }
  if (!databases.value().values.empty() && connection.ServerSetting("is_superuser") != "on") {
    return WrongState("only a superuser may read connection strings")
        .WithHint("Run on a node's machine with --data.");
  }
  Names logins;
  for (const auto& row : databases.value().values) {
    const std::string database = row[0].value_or("");
    const Result<Rows> found = AskDatabase(connection, database);
    if (!found.ok()) {
      return found.status();
    }
    for (const auto& login : found.value().values) {
      logins.push_back(login[0].value_or("") + " of database " + database + " " +
                       login[1].value_or(""));
    }
  }
  return logins;
}

}  // namespace pgquorum::cli::doctor
