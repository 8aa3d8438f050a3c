// The commands for a cluster that is stretched over regions, and for a pair of clusters.
#include "cli/common/await.h"
#include "cli/cluster/cluster_verbs.h"
#include "cli/common/nodes.h"
#include "cli/grammar/verb.h"

namespace pgquorum::cli {
namespace {

// Not by system.failover_region(): ClusterFailover() finds the outcome if the session ends.
Result<Output> PromoteRegion(const Arguments& arguments) {
  const Result<Rows> plan = [&]() -> Result<Rows> {
    Result<Connection> connection = arguments.Connect();
    return connection.ok()
               ? AskMember(connection.value(),
                           "SELECT * FROM system.plan_region_failover(nullif($1, ''), $2::boolean)",
                           {arguments["target"].text, arguments["force"].flag ? "on" : "off"})
               : connection.status();
  }();
  if (!plan.ok()) {
    return plan.status();
  }
  const std::string loss = plan.value().Text(0, "loss");
  if (!loss.empty()) {
    Say("The primary does not answer. " + loss);
  }
  Arguments failover = arguments;
  failover.values["node"].text = plan.value().Text(0, "target");
  failover.values["node"].given = true;
  failover.values["immediate"].flag = failover.values["accept_loss"].flag = !loss.empty();
  return RunFailover(failover);
}

// The session on the old primary has ended with its server.
Result<Output> AwaitClusterSwitchover(const Arguments& arguments) {
  Result<Output> outcome = Status::Error("08007", "the outcome of the switchover is not known")
                               .WithHint("pgquorum dr status shows it on either cluster.");
  AwaitUntil(
      After(std::chrono::seconds(arguments["timeout"].number)), std::chrono::milliseconds(100),
      [&] {
        Result<Connection> connection = arguments.Connect();
        const Result<Rows> rows =
            connection.ok()
                ? connection.value().Query(
                      "SELECT * FROM system.dr_status WHERE NOT switching AND primary_node <> ''")
                : connection.status();
        if (!rows.ok() || rows.value().values.empty()) {
          return false;
        }
        const std::string primary = rows.value().Text(0, "primary_node");
        const std::string result = primary + " is the primary";
        if (primary.starts_with(arguments["target"].text + "/")) {
          outcome = Message(result, {{"result", result}, {"dry_run", false}});
        } else {
          outcome =
              WrongState("the clusters keep their roles: " + rows.value().Text(0, "last_failure"));
        }
        return true;
      });
  return outcome;
}

Result<Output> OrderPromotion(Connection connection, const Arguments& arguments, const Rows& pair) {
  std::vector<std::pair<std::string, std::string>> named = {
      {"timeout", std::to_string(arguments["timeout"].number) + " s"},
      {"dry_run", arguments["dry_run"].flag ? "on" : "off"}};
  const bool force = arguments["force"].flag;
  if (arguments["target"].text == pair.Text(0, "cluster") &&
      (force || pair.Text(0, "primary_node").empty())) {
    if (const std::string last = pair.Text(0, "last_replayed_commit"); !last.empty()) {
      Say("The last commit that this node has replayed is of " + last + ".");
    }
    named.emplace_back("force", force ? "on" : "off");
    return CallFunction(connection, "dr_promote", named);
  }
  if (force) {
    return InvalidArgument("--force needs a connection to the cluster that shall take over");
  }
  named.emplace_back("cluster", arguments["target"].text);
  return CallFunction(connection, "dr_switchover", named);
}

// A cluster of a pair may have regions too. Without a name, a standby cluster means itself.
Result<Output> Promote(const Arguments& typed) {
  Result<Connection> connection = typed.Connect();
  const Result<Rows> pair =
      !connection.ok() ? connection.status()
                       : AskMember(connection.value(),
                                   "SELECT *, coalesce(nullif($1, ''), cluster) AS target FROM "
                                   "system.dr_status WHERE role <> 'primary' "
                                   "OR $1 = partner OR NOT EXISTS (SELECT FROM system.regions)",
                                   {typed["target"].text});
  if (!pair.ok()) {
    return pair.status();
  }
  if (pair.value().values.empty()) {
    return PromoteRegion(typed);
  }
  Arguments arguments = typed;
  arguments.values["target"].text = pair.value().Text(0, "target");
  const Result<Output> answer =
      OrderPromotion(std::move(connection).value(), arguments, pair.value());
  const bool open =
      answer.ok() ? answer.value().json.value("result", "").empty() : SessionEnded(answer.status());
  return open ? AwaitClusterSwitchover(arguments) : answer;
}

Result<Output> ShowRecoveryStatus(const Arguments& arguments) {
  Result<Connection> connection = arguments.Connect();
  if (!connection.ok()) {
    return connection.status();
  }
  const bool paired = !PairRole(connection.value()).empty();
  return ViewVerb("", "", paired ? "TABLE system.dr_status" : "TABLE system.regions",
                  {"cluster", "region", "role", "partner", "partner_role", "primary_node", "nodes",
                   "votes", "synchronous", "lag_ms", "problem"})
      .run(arguments);
}

}  // namespace

std::vector<Verb> RegionVerbs() {
  const Parameter detail = FlagParameter("--detail", "Show every column");
  const std::vector<Parameter> promotion = {
      TextParameter("target",
                    "A region or cluster (default: that of the node that is connected to)"),
      FlagParameter("--force", "If the primary does not answer, accept the loss of commits"),
      TimeoutParameter().Default("120"), DryRunParameter()};
  Parameter lifetime = TimeoutParameter("Seconds until it expires (default: 3600)", 7 * 86400);
  lifetime.names = "--lifetime";
  return {
      ReportVerb("dr status", "Show the pair of clusters or else the regions, and their lag",
                 {detail}, ShowRecoveryStatus),
      ReportVerb("geo-replication-status", "The same as dr status", {detail}, ShowRecoveryStatus),
      ActionVerb("dr promote|switchover",
                 "Move the primary to another region or to the standby cluster", promotion,
                 Promote),
      ActionVerb("promote-to-primary", "The same as dr promote", promotion, Promote),
      CallVerb("dr token", "Print a token with which dr init sets up a standby cluster", "dr_token",
               {lifetime}),
      CallVerb("dr reinstate", "Rewind a deposed cluster, and make it the standby cluster",
               "dr_reinstate", {DryRunParameter()}),
      CallVerb(
          "dr resume", "Write again after an outage, although the standby cluster is silent",
          "dr_resume",
          {FlagParameter("--confirm", "The standby cluster was not promoted"), TimeoutParameter()}),
      CallVerb("dr detach", "Make the primary cluster forget its standby cluster", "dr_detach",
               {DryRunParameter()}),
      ViewVerb("dr objectives", "Compare recovery times and the possible loss with their targets",
               "SELECT * FROM system.dr_objectives"),
      ViewVerb("dr lost", "List the commits that a node gave up after a takeover",
               "SELECT * FROM system.lost_transactions")};
}

}  // namespace pgquorum::cli
