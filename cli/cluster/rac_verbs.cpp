// The commands for Cache Fusion: several instances on one shared storage.
#include "cli/common/await.h"
#include "cli/grammar/commands.h"
#include "cli/common/nodes.h"
#include "cli/grammar/verb.h"

namespace pgquorum::cli {
namespace {

constexpr char kStorageNow[] = R"(
SELECT current_setting('pgquorum.fusion_storage') AS directory,
       format('ALTER SYSTEM SET pgquorum.fusion_storage = %L', $1::text) AS statement)";

constexpr char kIsDelayed[] =
    "SELECT true FROM system.topology WHERE node_id = $1 AND apply_delay > '0'";

constexpr char kInstanceFigures[] = R"(
SELECT CASE s.state WHEN 'open' THEN 'Active' ELSE 'Inactive' END AS status,
       CASE current_setting('ha_mode') WHEN 'rac' THEN 'Enabled' ELSE 'Disabled' END AS cache_fusion,
       s.state AS storage, s.reason,
       round(100.0 * c.hits / nullif(c.hits + c.misses, 0), 1) AS hit_percent,
       t.total_transfers AS pages_received, v.pages_sent, t.avg_transfer_latency_us AS transfer_us,
       v.past_images, v.lock_waits, v.deadlocks, v.pages_to_recover, v.query_workers
FROM system.fusion_storage s LEFT JOIN system.fusion_cache c ON true
     LEFT JOIN system.fusion_service v ON true LEFT JOIN system.fusion_statistics t ON true)";

// Calls `visit` with a connection to each data node.
Status OnDataNodes(Connection& through,
                   const std::function<Status(const NodeInfo&, Connection&)>& visit) {
  const Result<std::vector<NodeInfo>> nodes = ListNodes(through);
  if (!nodes.ok()) {
    return nodes.status();
  }
  for (const NodeInfo& node : nodes.value()) {
    if (node.role == "witness") {
      continue;
    }
    Result<Connection> connection = ConnectToNode(through, node);
    if (Status status = connection.ok() ? visit(node, connection.value()) : connection.status();
        !status.ok()) {
      return status;
    }
  }
  return Status::Ok();
}

// The nodes that have no storage yet, each with the statement that gives it one.
Result<std::map<std::string, std::string>> PlanStorage(Connection& connection,
                                                       const std::string& directory) {
  std::map<std::string, std::string> plan;
  const Status status = OnDataNodes(connection, [&](const NodeInfo& node, Connection& its) {
    const Result<Rows> now = its.Query(kStorageNow, {directory});
    const std::string has = now.ok() ? now.value().Text(0, "directory") : directory;
    if (has.empty()) {
      plan[node.name] = now.value().Text(0, "statement");
    }
    return has.empty() || has == directory
               ? now.status()
               : WrongState(node.name + " has another fusion storage, " + has)
                     .WithHint("Name that directory, or set pgquorum.fusion_storage on each node.");
  });
  return status.ok() ? Result<std::map<std::string, std::string>>(plan) : status;
}

// A delayed standby is never an instance.
Status IsOpen(const NodeInfo& node, Connection& connection) {
  const Result<Rows> delayed = AskMember(connection, kIsDelayed, {node.name});
  if (!delayed.ok() || !delayed.value().values.empty()) {
    return delayed.status();
  }
  const Result<Rows> rows = AskMember(connection, kInstanceFigures);
  if (!rows.ok() || (!rows.value().values.empty() && rows.value().Text(0, "storage") == "open")) {
    return rows.status();
  }
  return WrongState(node.name + " has not opened the fusion storage")
      .WithDetail(rows.value().values.empty() ? "" : rows.value().Text(0, "reason"))
      .WithHint(
          "Every data node must mount the same directory, for the server's account. The node's log "
          "says more.");
}

Status AwaitInstances(const Arguments& arguments) {
  Status last;
  AwaitUntil(After(std::chrono::seconds(arguments["timeout"].number)),
             std::chrono::milliseconds(100), [&] {
               Result<Connection> connection = arguments.Connect();
               last =
                   connection.ok() ? OnDataNodes(connection.value(), IsOpen) : connection.status();
               return last.ok();
             });
  return last;
}

Result<Output> InitRac(const Arguments& arguments) {
  const std::string& directory = arguments["storage"].text;
  if (!directory.starts_with('/')) {
    return InvalidArgument("--storage needs an absolute path, which is the same on every node");
  }
  Result<Connection> connection = arguments.Connect();
  const Result<std::map<std::string, std::string>> plan =
      connection.ok() ? PlanStorage(connection.value(), directory) : connection.status();
  if (!plan.ok()) {
    return plan.status();
  }
  RestartOptions restart = {arguments.target, {}, false, arguments["timeout"].number};
  std::string names;
  for (const auto& [node, statement] : plan.value()) {
    restart.nodes.push_back(node);
    names += " " + node;
  }
  if (arguments["dry_run"].flag) {
    return Message("would set ha_mode to rac" +
                       (names.empty() ? "" : ", and set the storage of and restart" + names),
                   {{"dry_run", true}});
  }
  Status status =
      AskMember(connection.value(), "ALTER SYSTEM SET pgquorum.ha_mode = 'rac'").status();
  if (status.ok()) {
    status = OnDataNodes(connection.value(), [&](const NodeInfo& node, Connection& its) {
      const auto statement = plan.value().find(node.name);
      return statement == plan.value().end() ? Status::Ok() : its.Query(statement->second).status();
    });
  }
  if (status.ok() && !restart.nodes.empty()) {
    status = ClusterRestart(restart);
  }
  status = status.ok() ? AwaitInstances(arguments) : status;
  return status.ok() ? Result<Output>(Message(
                           "every data node reads and writes the fusion tables in " + directory,
                           {{"dry_run", false}}))
                     : status;
}

// Each node has its own figures; one that does not answer is left out.
Result<Output> ShowRac(const Arguments& arguments) {
  Result<Connection> connection = arguments.Connect();
  const Result<Rows> members =
      connection.ok()
          ? AskMember(connection.value(), "SELECT * FROM system.fusion_members ORDER BY instance")
          : connection.status();
  const Result<std::vector<NodeInfo>> nodes =
      members.ok() ? ListNodes(connection.value()) : members.status();
  if (!nodes.ok()) {
    return nodes.status();
  }
  const std::string query =
      "SELECT $1::text AS node_name, * FROM (" + std::string(kInstanceFigures) + ") f";
  std::optional<Rows> figures;
  for (const NodeInfo& node : nodes.value()) {
    Result<Connection> its = node.connected ? ConnectToNode(connection.value(), node)
                                            : Result<Connection>(WrongState("no answer"));
    const Result<Rows> rows = its.ok() ? AskMember(its.value(), query, {node.name}) : its.status();
    if (rows.ok() && figures) {
      figures->values.insert(figures->values.end(), rows.value().values.begin(),
                             rows.value().values.end());
    } else if (rows.ok()) {
      figures = rows.value();
    }
  }
  return Output(FormatRows(members.value(), {"instance", "node_name", "state", "owns_catalogs"}) +
                    (figures ? "\n" + FormatRows(*figures) : ""),
                Json{{"instances", ToJson(members.value())},
                     {"nodes", figures ? ToJson(*figures) : Json::array()}});
}

std::vector<Parameter> InitParameters() {
  return {TextParameter("--storage,--shared-storage",
                        "The shared directory, as every data node sees it")
              .Required(),
          TimeoutParameter("Seconds to wait for each node").Default("120"), DryRunParameter()};
}

}  // namespace

std::vector<Verb> RacVerbs() {
  return {
      ActionVerb("rac init", "Let all data nodes read and write fusion tables; restarts them",
                 InitParameters(), InitRac),
      ActionVerb("init-rac", "The same as rac init; also as --init-rac", InitParameters(), InitRac),
      ReportVerb("rac status", "Show the Cache Fusion instances and their page transfers", {},
                 ShowRac),
      ReportVerb("rac-status", "The same as rac status", {}, ShowRac),
      ViewVerb("stats grd", "Show one instance's part of the global resource directory",
               "SELECT * FROM system.fusion_service",
               {"epoch", "frozen", "directory_entries", "buckets_remastered", "past_images"})};
}

}  // namespace pgquorum::cli
