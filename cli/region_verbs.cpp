// The commands for a cluster that is stretched over regions.
#include "cli/cluster_verbs.h"
#include "cli/nodes.h"
#include "cli/verb.h"

namespace pgquorum::cli {
namespace {

// Not by system.failover_region(): ClusterFailover() finds the outcome if the session ends.
Result<Output> PromoteRegion(const Arguments& arguments) {
  const Result<Rows> plan = [&]() -> Result<Rows> {
    Result<Connection> connection = arguments.Connect();
    return connection.ok()
               ? AskMember(connection.value(),
                           "SELECT * FROM system.plan_region_failover(nullif($1, ''), $2::boolean)",
                           {arguments["region"].text, arguments["force"].flag ? "on" : "off"})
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

std::vector<Parameter> PromoteParameters() {
  return {TextParameter("region", "Its name (default: that of the node that is connected to)"),
          FlagParameter("--force", "If the primary does not answer, accept the loss of commits"),
          TimeoutParameter().Default("60"), DryRunParameter()};
}

}  // namespace

std::vector<Verb> RegionVerbs() {
  const std::string regions = "SELECT * FROM system.regions";
  const std::vector<std::string> columns = {"region",      "role",   "nodes",  "votes",
                                            "synchronous", "lag_ms", "problem"};
  return {
      ViewVerb("dr status", "Show the regions and their lag", regions, columns),
      ViewVerb("geo-replication-status", "The same as dr status", regions, columns),
      ActionVerb("dr promote|switchover", "Move the primary to another region", PromoteParameters(),
                 PromoteRegion),
      ActionVerb("promote-to-primary", "The same as dr promote", PromoteParameters(),
                 PromoteRegion),
      ViewVerb("dr objectives", "Compare recovery times and the possible loss with their targets",
               "SELECT * FROM system.dr_objectives"),
      ViewVerb("dr lost", "List the commits that a node gave up after a takeover",
               "SELECT * FROM system.lost_transactions")};
}

}  // namespace pgquorum::cli
