// pgquorum cluster token | status: questions to a running member, in SQL.
#include <string>

#include "cli/common/await.h"
#include "cli/cluster/cluster_verbs.h"
#include "cli/grammar/commands.h"
#include "cli/common/nodes.h"

namespace pgquorum::cli {
namespace {

// Whether decisions can be made: without a majority no node knows a leader for longer than an
// election timeout. Null: a standalone server, or one of another version.
Json HasQuorum(Connection& connection) {
  const Result<Rows> leader =
      connection.Query("SELECT leader IS NOT NULL AND worker_alive FROM system.raft_status");
  bool known = leader.ok() && !leader.value().values.empty() && leader.value().values[0][0];
  return known ? Json(*leader.value().values[0][0] == "t") : Json();
}

Result<Rows> AskForToken(const TokenOptions& options) {
  Result<Connection> connection = ConnectTo(options.target);
  if (!connection.ok()) {
    return connection.status();
  }
  const std::string lifetime = std::to_string(options.lifetime_s);
  // Release 0.1.0 has only the first form.
  return options.uses == 1
             ? connection.value().Query(
                   "SELECT system.create_join_token(make_interval(secs => $1::int))", {lifetime})
             : connection.value().Query(
                   "SELECT system.create_join_token(make_interval(secs => $1::int), $2::int)",
                   {lifetime, std::to_string(options.uses)});
}

// The worker is not ready or knows no Raft leader, or the server takes no connections yet.
bool IsStarting(const Status& status, const TokenOptions& options) {
  if (status.sqlstate() == kConnectionFailure) {
    return ServerIsStarting(options.target);
  }
  return status.sqlstate() == "RX000" || status.sqlstate() == "RX007";
}

}  // namespace

Result<std::string> CreateToken(const TokenOptions& options) {
  Result<Rows> rows = AskForToken(options);
  if (IsStarting(rows.status(), options)) {
    Say("waiting for the node to reach its cluster");
    AwaitUntil(After(std::chrono::seconds(options.timeout_s)), std::chrono::milliseconds(100), [&] {
      rows = AskForToken(options);
      return !IsStarting(rows.status(), options);
    });
  }
  if (!rows.ok()) {
    return WithoutExtension(rows.status());
  }
  if (rows.value().values.size() != 1 || !rows.value().values[0][0]) {
    return SystemError("the server answered without a token");
  }
  return *rows.value().values[0][0];
}

Result<Output> ClusterStatus(Connection& connection) {
  const Result<Rows> health =
      AskMember(connection, "SELECT * FROM system.cluster_health ORDER BY node_id");
  if (!health.ok()) {
    return health.status();
  }
  const Json nodes = ToJson(health.value());
  bool healthy = !nodes.empty();
  bool primary = false;
  for (const Json& node : nodes) {
    const std::string status = node.value("status", "");
    healthy = healthy && status == "healthy";
    primary = primary || (node.value("role", "") == "primary" &&
                          (status == "healthy" || status == "degraded"));
  }
  primary = primary || PairRole(connection) == "standby";
  healthy = healthy && primary;
  // What fits on a terminal; the JSON form has every column.
  return Output(FormatRows(health.value(), {"node_id", "role", "status", "health_score", "uptime",
                                            "timeline", "lag_ms", "host", "port", "reason"}),
                {{"healthy", healthy},
                 {"state", healthy   ? "healthy"
                           : primary ? "degraded"
                                     : "down"},
                 {"has_quorum", HasQuorum(connection)},
                 {"nodes", nodes}},
                healthy ? kExitOk : kExitUnhealthy);
}

}  // namespace pgquorum::cli
