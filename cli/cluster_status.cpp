// pgquorum cluster token | status: questions to a running member, in SQL.
#include <algorithm>
#include <cstdio>
#include <string>

#include "cli/await.h"
#include "cli/commands.h"
#include "cli/console.h"
#include "cli/rows_json.h"
#include "cli/sql.h"

namespace pgquorum::cli {
namespace {

Tone ToneOf(const std::string& column, const std::string& text) {
  if (column == "status") {
    return text == "healthy" ? Tone::kGood : Tone::kBad;
  }
  return column == "role" && text == "primary" ? Tone::kGood : Tone::kPlain;
}

// What fits on a terminal; the JSON form has every column. A view of another version may lack some.
constexpr const char* kShownColumns[] = {"node_id",  "role",   "status", "health_score", "uptime",
                                         "timeline", "lag_ms", "host",   "port",         "reason"};

void PrintNodes(const Rows& rows) {
  std::vector<std::string> header;
  std::vector<std::size_t> chosen;
  for (const char* name : kShownColumns) {
    const auto at = std::find(rows.columns.begin(), rows.columns.end(), name);
    if (at != rows.columns.end()) {
      header.emplace_back(name);
      chosen.push_back(static_cast<std::size_t>(at - rows.columns.begin()));
    }
  }
  std::vector<std::vector<Cell>> table;
  for (const auto& row : rows.values) {
    std::vector<Cell> cells;
    for (const std::size_t c : chosen) {
      const std::string text = row[c].value_or("-");
      cells.push_back({OneLine(text), ToneOf(rows.columns[c], text)});
    }
    table.push_back(std::move(cells));
  }
  PrintTable(header, table);
}

// Whether decisions can be made: without a majority no node knows a leader for longer than an
// election timeout. Null: a standalone server, or one of another version.
Json HasQuorum(Connection& connection) {
  const Result<Rows> leader =
      connection.Query("SELECT leader IS NOT NULL AND worker_alive FROM system.raft_status");
  bool known = leader.ok() && !leader.value().values.empty() && leader.value().values[0][0];
  return known ? Json(*leader.value().values[0][0] == "t") : Json();
}

Result<Rows> AskForToken(const TokenOptions& options) {
  Result<Connection> connection = ConnectTo(options.url, options.data);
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
    return ServerIsStarting(options.url, options.data);
  }
  return status.sqlstate() == "RX000" || status.sqlstate() == "RX007";
}

}  // namespace

Status ClusterToken(const TokenOptions& options) {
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
  std::printf("%s\n", rows.value().values[0][0]->c_str());
  return Status::Ok();
}

Status ClusterStatus(const StatusOptions& options, bool* healthy) {
  Result<Connection> connection = ConnectTo(options.url, options.data);
  if (!connection.ok()) {
    return connection.status();
  }
  const Result<Rows> health =
      connection.value().Query("SELECT * FROM system.cluster_health ORDER BY node_id");
  if (!health.ok()) {
    return WithoutExtension(health.status());
  }
  const Json nodes = ToJson(health.value());
  *healthy = !nodes.empty();
  bool primary = false;
  for (const Json& node : nodes) {
    const std::string status = node.value("status", "");
    *healthy = *healthy && status == "healthy";
    primary = primary || (node.value("role", "") == "primary" &&
                          (status == "healthy" || status == "degraded"));
  }
  *healthy = *healthy && primary;
  if (options.json) {
    Json document = Json::object();
    document["healthy"] = *healthy;
    document["state"] = *healthy ? "healthy" : primary ? "degraded" : "down";
    document["has_quorum"] = HasQuorum(connection.value());
    document["nodes"] = nodes;
    std::printf("%s\n", document.dump(2).c_str());
    return Status::Ok();
  }
  PrintNodes(health.value());
  return Status::Ok();
}

}  // namespace pgquorum::cli
