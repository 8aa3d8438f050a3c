// Commands in the spelling and with the output of other tools, and those that are not built yet.
#include <algorithm>
#include <cctype>
#include <cstdio>
#include <iostream>

#include <unistd.h>

#include "cli/cluster/cluster_verbs.h"
#include "cli/common/nodes.h"

namespace pgquorum::cli {
namespace {

constexpr char kPatroniList[] = R"(
SELECT (SELECT cluster_name FROM system.node_status) AS "Cluster", node_id AS "Member",
       h.host || ':' || h.port::text AS "Host",
       CASE WHEN h.role = 'primary' THEN 'Leader' WHEN h.role = 'witness' THEN 'Witness'
            WHEN m.synchronous THEN 'Quorum Standby' ELSE 'Replica' END AS "Role",
       CASE WHEN h.status NOT IN ('healthy', 'degraded', 'drained') THEN h.status
            WHEN h.role IN ('primary', 'witness') THEN 'running'
            ELSE coalesce(r.state, h.status) END AS "State",
       h.timeline AS "TL", CASE WHEN h.role <> 'primary' THEN h.lag_bytes / 1048576 END AS "Lag in MB",
       CASE WHEN h.pending_restart THEN '*' ELSE '' END AS "Pending restart"
FROM system.cluster_health h JOIN system.cluster_members m USING (node_id)
     LEFT JOIN system.replication_stats r USING (node_id) ORDER BY node_id)";

constexpr char kOwnReplication[] = R"(
SELECT s.node_id, s.role, coalesce(w.status = 'streaming', false) AS connected,
       u.node_id AS upstream, u.role AS upstream_role, round(s.lag_ms / 1000, 3) AS lag_seconds
FROM system.cluster_health s LEFT JOIN pg_catalog.pg_stat_wal_receiver w ON true
     LEFT JOIN LATERAL (SELECT * FROM system.cluster_health h
                        WHERE NOT h.is_self AND h.port = w.sender_port
                        ORDER BY h.host = w.sender_host DESC, h.role = 'primary' DESC LIMIT 1) u ON true
WHERE s.is_self AND s.node_id IS NOT NULL)";

Result<std::string> AskClusterName(Connection& connection) {
  const Result<Rows> rows = AskMember(connection, "SELECT cluster_name FROM system.node_status");
  return rows.ok() ? Result<std::string>(rows.value().Text(0, "cluster_name")) : rows.status();
}

std::string StatusOf(const NodeInfo& node) {
  std::string word = node.status;
  word[0] = static_cast<char>(std::toupper(static_cast<unsigned char>(word[0])));
  const Tone tone = node.status == "healthy" ? Tone::kGood
                    : node.Serves()          ? Tone::kWarning
                                             : Tone::kBad;
  return " - " + Paint(word, tone, UseColor()) +
         (node.role == "witness" || node.role == "observer" ? " (" + node.role + ")" : "") +
         (node.reason.empty() ? "" : ": " + OneLine(node.reason));
}

Result<Output> ClusterSummary(const Arguments& arguments) {
  Result<Connection> connection = arguments.Connect();
  const auto nodes = connection.ok() ? ListNodes(connection.value()) : connection.status();
  const Result<std::string> name = nodes.ok() ? AskClusterName(connection.value()) : nodes.status();
  Result<Output> output = name.ok() ? ClusterStatus(connection.value()) : name.status();
  if (!output.ok()) {
    return output;
  }
  std::string leader = Paint("none", Tone::kBad, UseColor());
  std::string followers;
  std::size_t voters = 0;
  for (const NodeInfo& node : nodes.value()) {
    const std::string title = OneLine(node.name + " (" + node.raft_address + ")");
    voters += node.voter ? 1 : 0;
    if (node.role == "primary" && node.Serves()) {
      leader = title + (node.status == "healthy" ? "" : StatusOf(node));
    } else {
      followers += "  - " + title + StatusOf(node) + "\n";
    }
  }
  Json& json = output.value().json;
  json["cluster"] = name.value();
  json["voters"] = voters;
  json["quorum"] = voters / 2 + 1;
  output.value().text =
      "Cluster: " + OneLine(name.value()) + "\nLeader: " + leader + "\nFollowers:\n" + followers +
      "Quorum: " + std::to_string(voters / 2 + 1) + "/" + std::to_string(voters) + " nodes" +
      (json["has_quorum"] == true ? "" : " - " + Paint("Lost", Tone::kBad, UseColor())) + "\n" +
      FormatWayOut(json["way_out"]);
  return output;
}

Result<Output> ReplicationStatus(const Arguments& arguments) {
  Result<Connection> connection = arguments.Connect();
  const auto nodes = connection.ok() ? ListNodes(connection.value()) : connection.status();
  const Result<Rows> own =
      nodes.ok() ? AskMember(connection.value(), kOwnReplication) : nodes.status();
  const Result<Rows> all =
      own.ok() ? AskMember(connection.value(), "SELECT * FROM system.replication_stats ORDER BY 1")
               : own.status();
  if (!all.ok()) {
    return all.status();
  }
  const auto of_self = [&own](const char* column) { return OneLine(own.value().Text(0, column)); };
  Json json = own.value().values.empty() ? Json::object() : ToJson(own.value())[0];
  json["standbys"] = ToJson(all.value());
  if (of_self("role") == "primary" || of_self("role") == "witness") {
    const bool streaming = std::all_of(json["standbys"].begin(), json["standbys"].end(),
                                       [](const Json& row) { return row["state"] == "streaming"; });
    return Output(
        of_self("node_id") + " is the " + of_self("role") + "\n" +
            FormatRows(all.value(), {"node_id", "state", "synchronous", "lag_bytes", "lag_ms"}),
        std::move(json), streaming ? kExitOk : kExitUnhealthy);
  }
  if (of_self("connected") != "t") {
    return Output(Paint("Not connected", Tone::kBad, UseColor()) + " to a primary\n",
                  std::move(json), kExitUnhealthy);
  }
  const std::string lag = of_self("lag_seconds");
  return Output(Paint("Connected", Tone::kGood, UseColor()) + " to " + of_self("upstream_role") +
                    " " + of_self("upstream") + ", lag " +
                    (lag.empty() ? "unknown" : lag + " seconds") + "\n",
                std::move(json));
}

Result<Output> DrainConnections(const Arguments& arguments) {
  Result<Connection> connection = arguments.Connect();
  const auto nodes = connection.ok() ? ListNodes(connection.value()) : connection.status();
  if (!nodes.ok()) {
    return nodes.status();
  }
  const auto self = std::find_if(nodes.value().begin(), nodes.value().end(),
                                 [](const NodeInfo& node) { return node.is_self; });
  if (connection.value().HasSeveralHosts() || self == nodes.value().end()) {
    return InvalidArgument("drain-connections needs a connection to exactly one member")
        .WithHint("Name the node instead: pgquorum node drain NODE");
  }
  connection = WrongState("closed");  // an old primary waits for its sessions before it stops
  return DrainNode(arguments, self->name);
}

// patronictl takes the cluster's name, and the primary's, as guards against a wrong connection.
Status CheckPatroniGuards(Connection& connection, const Arguments& arguments) {
  const Result<std::string> name = AskClusterName(connection);
  if (name.ok() && arguments["cluster"].given && arguments["cluster"].text != name.value()) {
    return InvalidArgument("this node belongs to cluster \"" + name.value() + "\", not \"" +
                           arguments["cluster"].text + "\"");
  }
  if (!name.ok() || !arguments["leader"].given) {
    return name.status();
  }
  const Result<NodeInfo> leader = FindNode(connection, arguments["leader"].text);
  return leader.ok() && leader.value().role != "primary"
             ? WrongState(leader.value().name + " is not the primary")
             : leader.status();
}

Result<Output> PatroniList(const Arguments& arguments) {
  Result<Connection> connection = arguments.Connect();
  const Status meant =
      connection.ok() ? CheckPatroniGuards(connection.value(), arguments) : connection.status();
  const Result<Rows> rows = meant.ok() ? AskMember(connection.value(), kPatroniList) : meant;
  if (!rows.ok()) {
    return rows.status();
  }
  const Json json = ToJson(rows.value());
  return Output(arguments["format"].text == "json"
                    ? json.dump(2, ' ', false, Json::error_handler_t::replace) + "\n"
                    : FormatRows(rows.value()),
                json);
}

bool Confirmed(const std::string& question) {
  std::fprintf(stderr, "%s [y/N] ", OneLine(question).c_str());
  std::string answer;
  std::getline(std::cin, answer);
  return answer == "y" || answer == "Y" || answer == "yes";
}

Result<Output> PatroniSwitchover(const Arguments& arguments) {
  {
    Result<Connection> connection = arguments.Connect();
    if (Status s = connection.ok() ? CheckPatroniGuards(connection.value(), arguments)
                                   : connection.status();
        !s.ok()) {
      return s;
    }
  }
  Arguments failover = arguments;
  failover.values["node"] = arguments["candidate"];
  failover.values["at"] = arguments["scheduled"];
  failover.values["at"].given &= arguments["scheduled"].text != "now";
  const std::string target =
      arguments["candidate"].given ? arguments["candidate"].text : "the best standby";
  if (isatty(STDIN_FILENO) == 1 && !arguments["force"].flag && !arguments["dry_run"].flag &&
      !Confirmed("Switch over to " + target + "?")) {
    return WrongState("the switchover was not confirmed");
  }
  return RunFailover(failover);
}

}  // namespace

std::vector<Verb> OtherSpellings() {
  const Parameter cluster = TextParameter("cluster", "Refuse if the cluster has another name");
  return {
      ReportVerb("cluster-status", "Show the primary, the other nodes and the quorum", {},
                 ClusterSummary),
      ReportVerb("replication-status", "Show whether this node streams WAL, and its lag", {},
                 ReplicationStatus),
      ActionVerb("cluster-failover", "The same as cluster failover", FailoverParameters(),
                 RunFailover),
      ActionVerb("drain-connections", "The same as node drain, for the node that is connected to",
                 {TimeoutParameter("Seconds after which its sessions are ended").Default("300"),
                  DryRunParameter()},
                 DrainConnections),
      ReportVerb("list", "Show the nodes as patronictl does",
                 {cluster, TextParameter("--format,-f", "Form of the output")
                               .OneOf({"pretty", "json"})
                               .Default("pretty")},
                 PatroniList),
      ActionVerb("switchover", "Switch over, with patronictl's options",
                 {cluster,
                  TextParameter("--leader,--primary,--master", "Refuse if another node is primary"),
                  TextParameter("--candidate", "Node that becomes the primary"),
                  TextParameter("--scheduled", "A time, or now"),
                  FlagParameter("--force", "Do not ask for confirmation on a terminal"),
                  TimeoutParameter().Default("60"), DryRunParameter()},
                 PatroniSwitchover)};
}

}  // namespace pgquorum::cli
