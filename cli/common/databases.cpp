#include "cli/common/databases.h"

namespace pgquorum::cli {

Status ForEachDatabase(const std::string& data, const DatabaseVisitor& visit) {
  ConnectionTarget target;
  target.data = data;
  Result<Connection> connection = ConnectTo(target, Statements::kOursInBytes);
  const Result<Rows> databases = connection.ok()
                                     ? connection.value().Query(
                                           "SELECT datname FROM pg_catalog.pg_database "
                                           "WHERE datallowconn AND datconnlimit <> -2 ORDER BY 1")
                                     : connection.status();
  Status status = databases.status();
  for (std::size_t i = 0; status.ok() && i < databases.value().values.size(); ++i) {
    target.dbname = databases.value().Text(i, "datname");
    connection = ConnectTo(target, Statements::kOursInBytes);
    const Result<Rows> installed =
        connection.ok() ? connection.value().Query(
                              "SELECT FROM pg_catalog.pg_extension WHERE extname = 'pgquorum'")
                        : connection.status();
    status = !installed.ok() || installed.value().values.empty()
                 ? installed.status()
                 : visit(target.dbname, connection.value());
  }
  return status;
}

Status ForEachCoordinator(const std::string& data, const DatabaseVisitor& visit) {
  static constexpr char kCoordinatesGroups[] = R"(
    SELECT FROM pgquorum_internal.shard_group, pg_catalog.pg_database, pg_catalog.aclexplode(datacl)
    WHERE datname = pg_catalog.current_database() AND grantee = 'pgquorum_coordinator'::pg_catalog.regrole)";
  return ForEachDatabase(data, [&](const std::string& name, Connection& connection) {
    const Result<Rows> groups = connection.Query(kCoordinatesGroups);
    return groups.ok() && !groups.value().values.empty() ? visit(name, connection)
                                                         : groups.status();
  });
}

}  // namespace pgquorum::cli
