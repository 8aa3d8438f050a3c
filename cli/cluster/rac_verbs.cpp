// The commands for Cache Fusion: several instances on one shared storage.
#include "cli/common/await.h"
#include "cli/grammar/commands.h"
#include "cli/common/nodes.h"
#include "cli/grammar/verb.h"

namespace pgquorum::cli {
namespace {

constexpr char kStorages[] = "SELECT * FROM pgquorum_internal.fusion_storages() ORDER BY 1";

// A delayed standby is never an instance.
constexpr char kNotOpen[] =
    "SELECT node_id FROM pgquorum_internal.fusion_storages() JOIN system.topology USING (node_id) "
    "WHERE NOT is_open AND coalesce(apply_delay, '0') <= '0' ORDER BY 1";

constexpr char kInstanceFigures[] = R"(
SELECT CASE s.state WHEN 'open' THEN 'Active' ELSE 'Inactive' END AS status,
       CASE current_setting('ha_mode') WHEN 'rac' THEN 'Enabled' ELSE 'Disabled' END AS cache_fusion,
       s.state AS storage, s.reason,
       round(100.0 * c.hits / nullif(c.hits + c.misses, 0), 1) AS hit_percent,
       t.total_transfers AS pages_received, v.pages_sent, t.avg_transfer_latency_us AS transfer_us,
       v.past_images, v.lock_waits, v.deadlocks, v.pages_to_recover, v.query_workers
FROM system.fusion_storage s LEFT JOIN system.fusion_cache c ON true
     LEFT JOIN system.fusion_service v ON true LEFT JOIN system.fusion_statistics t ON true)";

constexpr std::chrono::seconds kAnswerWait{20};

// Repeats `ask` while a node is busy or does not answer.
Status AskAgainWhileBusy(const std::function<Status()>& ask) {
  Status status;
  AwaitUntil(After(kAnswerWait), std::chrono::milliseconds(200), [&] {
    status = ask();
    return status.sqlstate() != "55006" && status.sqlstate() != "08007" &&
           status.sqlstate() != kConnectionFailure;
  });
  return status;
}

// The data nodes that have no storage yet.
Result<std::vector<std::string>> PlanStorage(Connection& connection, const std::string& directory) {
  const Status member = ListNodes(connection).status();
  const Result<Rows> rows = member.ok() ? AskMember(connection, kStorages) : member;
  if (!rows.ok()) {
    return rows.status().sqlstate() == "42501" ? rows.status().WithHint("Run it as a superuser.")
                                               : rows.status();
  }
  std::vector<std::string> nodes;
  for (std::size_t i = 0; i < rows.value().values.size(); ++i) {
    const std::string node = rows.value().Text(i, "node_id");
    const std::string has = rows.value().Text(i, "directory");
    if (rows.value().Text(i, "answers") != "t") {
      return Status::Error(kConnectionFailure, node + " does not answer, or runs an older release")
          .WithHint("Start or upgrade it, or remove it from the cluster.");
    }
    if (has.empty()) {
      nodes.push_back(node);
    } else if (has != directory) {
      return WrongState((node + " has another fusion storage, ").append(has))
          .WithHint("Name that directory, or set pgquorum.fusion_storage on each node.");
    }
  }
  return nodes;
}

// Empty if the node does not admit this login.
std::string WhyNotOpen(Arguments arguments, const std::string& node) {
  arguments.asked_node = node;
  Result<Connection> connection = arguments.Connect();
  const Result<Rows> rows =
      connection.ok() ? AskMember(connection.value(), kInstanceFigures) : connection.status();
  return rows.ok() ? rows.value().Text(0, "reason") : "";
}

Status AwaitInstances(const Arguments& arguments) {
  Result<Rows> closed = Rows();
  const bool open =
      AwaitUntil(After(std::chrono::seconds(arguments["timeout"].number)),
                 std::chrono::milliseconds(100), [&] {
                   Result<Connection> connection = arguments.Connect();
                   const Status member = connection.ok() ? ListNodes(connection.value()).status()
                                                         : connection.status();
                   closed = member.ok() ? AskMember(connection.value(), kNotOpen) : member;
                   return closed.ok() && closed.value().values.empty();
                 });
  if (open || !closed.ok()) {
    return closed.status();
  }
  const std::string node = closed.value().Text(0, "node_id");
  return WrongState(node + " has not opened the fusion storage")
      .WithDetail(WhyNotOpen(arguments, node))
      .WithHint(
          "Every data node must mount the same directory, for the server's account. "
          "system.fusion_storage on that node and its log say more.");
}

Result<Output> InitRac(const Arguments& arguments) {
  const std::string& directory = arguments["storage"].text;
  if (!directory.starts_with('/')) {
    return InvalidArgument("--storage needs an absolute path, which is the same on every node");
  }
  Result<Connection> connection = arguments.Connect();
  if (!connection.ok()) {
    return connection.status();
  }
  Result<std::vector<std::string>> plan = std::vector<std::string>();
  static_cast<void>(AskAgainWhileBusy(
      [&] { return (plan = PlanStorage(connection.value(), directory)).status(); }));
  if (!plan.ok()) {
    return plan.status();
  }
  const RestartOptions restart = {arguments.target, plan.value(), false,
                                  arguments["timeout"].number};
  const std::string names = JoinWords(plan.value(), " ");
  if (arguments["dry_run"].flag) {
    return Message("would set ha_mode to rac" +
                       (names.empty() ? "" : ", and set the storage of and restart " + names),
                   {{"dry_run", true}});
  }
  Status status =
      AskMember(connection.value(), "ALTER SYSTEM SET pgquorum.ha_mode = 'rac'").status();
  for (const std::string& node : plan.value()) {
    if (status.ok()) {
      status = AskAgainWhileBusy([&] {
        return AskMember(connection.value(), "SELECT pgquorum_internal.set_fusion_storage($1, $2)",
                         {node, directory})
            .status();
      });
    }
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
    Result<Connection> its = node.is_self     ? arguments.Connect()
                             : node.connected ? ConnectToNode(connection.value(), node)
                                              : Result<Connection>(WrongState("no answer"));
    const Result<Rows> rows = its.ok() ? AskMember(its.value(), query, {node.name}) : its.status();
    if (!rows.ok() && node.connected && node.role != "witness") {
      Warn("the figures of " + node.name + " are left out: " + rows.status().message() + ". " +
           rows.status().hint());
    }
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
