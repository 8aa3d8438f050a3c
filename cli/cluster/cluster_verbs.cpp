// The commands that act on the cluster as a whole.
#include "cli/cluster/cluster_verbs.h"

#include "cli/grammar/commands.h"
#include "transport/token.h"

namespace pgquorum::cli {
namespace {

Result<Output> Token(const Arguments& arguments) {
  const Result<std::string> token =
      CreateToken({arguments.target, arguments["lifetime"].number, arguments["uses"].number,
                   arguments["timeout"].number});
  if (!token.ok()) {
    return token.status();
  }
  return Output(token.value() + "\n", {{"token", token.value()}});
}

// The calls of a failover that do not carry it out now.
Result<Output> PlanFailover(const Arguments& arguments) {
  const bool scheduled = arguments["at"].given;
  const bool immediate = arguments["immediate"].flag;
  if (scheduled && (immediate || arguments["timeout"].given)) {
    return InvalidArgument("a scheduled switchover takes neither --immediate nor --timeout");
  }
  std::vector<std::pair<std::string, std::string>> named = {
      {"dry_run", arguments["dry_run"].flag ? "on" : "off"}};
  if (!arguments["node"].text.empty()) {
    named.emplace_back("target", arguments["node"].text);
  }
  if (scheduled) {
    named.emplace_back("at", arguments["at"].text);
  } else if (arguments["accept_loss"].flag) {
    named.emplace_back("accept_loss", "on");
  }
  Result<Connection> connection = arguments.Connect();
  const char* function = scheduled   ? "schedule_switchover"
                         : immediate ? "force_failover"
                                     : "failover";
  return connection.ok() ? CallFunction(connection.value(), function, named) : connection.status();
}

Result<Output> RollingRestartVerb(const Arguments& arguments) {
  return Printed(
      ClusterRestart({arguments.target, arguments["nodes"].list, arguments["pending"].flag,
                      arguments["timeout"].number, arguments.json, arguments["dry_run"].flag}));
}

Result<Output> LowerPriority(const Arguments& arguments) {
  const std::string& node = arguments["node"].text;
  const bool end = arguments["end"].flag;
  const Status done = ClusterDrain(
      {arguments.target, node, arguments["timeout"].number, end, arguments["dry_run"].flag});
  if (!done.ok()) {
    return done;
  }
  if (arguments["dry_run"].flag) {
    return Message("would set the priority of " + node +
                       (end ? " to 100" : " to 0, and switch over if it is the primary"),
                   {{"dry_run", true}});
  }
  return Message(node + (end ? " may become the primary again"
                             : " is drained: another node is the primary, and this one will not "
                               "be promoted automatically"),
                 {{"dry_run", false}});
}

}  // namespace

std::vector<Parameter> FailoverParameters() {
  return {
      TextParameter("node,--to,--target", "Node that becomes the primary (default: the best one)"),
      FlagParameter("--immediate", "In an emergency: without the checks of health and lag"),
      FlagParameter("--accept-loss",
                    "Go on without a full quorum: acknowledged commits may be lost")
          .Needs("--immediate"),
      TextParameter("--at", "Schedule the switchover for this time, as 2030-01-31 03:00+01"),
      TimeoutParameter().Default("60"),
      DryRunParameter()};
}

Result<Output> RunFailover(const Arguments& arguments) {
  if (arguments["at"].given || arguments["dry_run"].flag) {
    return PlanFailover(arguments);
  }
  return Printed(ClusterFailover({arguments.target, arguments["node"].text,
                                  arguments["immediate"].flag, arguments["accept_loss"].flag,
                                  arguments["timeout"].number, arguments.json}));
}

std::vector<Verb> ClusterVerbs() {
  return {
      ActionVerb(
          "cluster token", "Print a token that lets new nodes join",
          {NumberParameter("--lifetime", "Seconds until it expires", 1, 7 * 86400).Default("3600"),
           NumberParameter("--uses", "Number of nodes that may join with it", 1,
                           transport::kMaxTokenUses)
               .Default("1"),
           NumberParameter("--timeout", "Seconds to wait for a starting node", 0, 3600)
               .Default("30")},
          Token),
      CallVerb(
          "cluster add", "Announce a node, and print the command with which it joins", "add_node",
          {NodeParameter(), TextParameter("address", "Its HOST:PORT").Required(),
           TextParameter("--role", "What it becomes").OneOf({"follower", "observer", "witness"}),
           DryRunParameter()}),
      CallVerb("cluster cancel-add", "Withdraw the announcement of a node", "cancel_add_node",
               {NodeParameter()}, "{} is no longer expected"),
      CallVerb("cluster remove", "Take a node out of the cluster for good", "remove_member",
               {NodeParameter(), TimeoutParameter().Default("60"), DryRunParameter()},
               "{} is no longer a member"),
      ActionVerb("cluster failover|switchover",
                 "Make another node the primary, without losing anything", FailoverParameters(),
                 RunFailover),
      CallVerb("cluster prepare-failover", "Get a node ready, so that a switchover to it is short",
               "prepare_failover",
               {TextParameter("target", "Name of the node (default: the best one)"),
                TimeoutParameter(), DryRunParameter()}),
      CallVerb("cluster cancel-switchover", "Cancel the scheduled switchover", "cancel_switchover",
               {DryRunParameter()}, "the scheduled switchover is canceled"),
      CallVerb("cluster reset-attempts", "Allow failovers again after the limit of attempts",
               "reset_failover_attempts", {}, "the count of failover attempts is reset"),
      CallVerb("cluster pause", "Suspend automatic failover", "pause_failover", {},
               "automatic failover is paused"),
      CallVerb("cluster resume", "Resume automatic failover", "resume_failover", {},
               "automatic failover is on"),
      ActionVerb(
          "cluster restart",
          "Restart the servers one after the other, the primary's last, after a switchover",
          {ListParameter("nodes", "Only these nodes (default: all)"),
           FlagParameter("--pending",
                         "Only nodes with a changed parameter that waits for a restart"),
           TimeoutParameter("Seconds to wait for each node").Default("120"), DryRunParameter()},
          RollingRestartVerb),
      ActionVerb("cluster drain",
                 "Move the primary role away and set the priority to 0; unlike with node drain, "
                 "clients stay",
                 {NodeParameter(), TimeoutParameter().Default("60"),
                  FlagParameter("--end", "Set the priority to 100 instead"), DryRunParameter()},
                 LowerPriority)};
}

}  // namespace pgquorum::cli
