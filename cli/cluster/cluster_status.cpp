// pgquorum cluster token | status: questions to a running member, in SQL.
#include <string>

#include "cli/common/await.h"
#include "cli/cluster/cluster_verbs.h"
#include "cli/grammar/commands.h"
#include "cli/common/nodes.h"
#include "cli/text/display.h"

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

// Without its worker a node would let the query wait.
constexpr char kWayOut[] =
    "SELECT problem, action, command FROM system.way_out "
    "WHERE (SELECT worker_alive FROM system.raft_status) ORDER BY step";

// `down`: by the nodes' health. Empty only if a primary serves.
Json AskWayOut(Connection& connection, bool down) {
  const Result<Rows> steps = connection.Query(kWayOut);
  if (steps.ok() && !steps.value().values.empty()) {
    return ToJson(steps.value());
  }
  Json way = Json::array();
  if (down || (!steps.ok() && HasQuorum(connection) == false)) {
    way.push_back(
        {{"problem", "this node cannot tell what the cluster is waiting for"},
         {"action",
          "Start every node that is down, repair the network, and ask another node. Promote no "
          "node by hand."},
         {"command", Json()}});
  }
  return way;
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

std::string FormatWayOut(const Json& way) {
  std::string text = way.empty() ? "" : "\nNo primary serves. The way out that loses no commit:\n";
  int number = 0;
  for (const Json& step : way) {
    text += "  " + std::to_string(++number) + ". " + OneLine(step.value("problem", "")) +
            "\n     " + OneLine(step.value("action", "")) + "\n";
    if (step["command"].is_string()) {
      text += "     $ " + OneLine(step.value("command", "")) + "\n";
    }
  }
  return text;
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
  const bool follows = PairRole(connection) == "standby";
  primary = primary || follows;
  healthy = healthy && primary;
  const Json way_out = healthy ? Json::array() : AskWayOut(connection, !primary && !nodes.empty());
  // One that waits for its promotion is "degraded" too.
  primary = follows || (primary && way_out.empty());
  // What fits on a terminal; the JSON form has every column.
  return Output(FormatRows(health.value(), {"node_id", "role", "status", "health_score", "uptime",
                                            "timeline", "lag_ms", "host", "port", "reason"}) +
                    FormatWayOut(way_out),
                {{"healthy", healthy},
                 {"state", healthy   ? "healthy"
                           : primary ? "degraded"
                                     : "down"},
                 {"has_quorum", HasQuorum(connection)},
                 {"nodes", nodes},
                 {"way_out", way_out}},
                healthy ? kExitOk : kExitUnhealthy);
}

}  // namespace pgquorum::cli
