// The commands that act on one node, which may be on another machine.
#include <cstdlib>
#include <optional>

#include "cli/common/await.h"
#include "cli/cluster/cluster_verbs.h"
#include "cli/grammar/commands.h"
#include "cli/common/copy_progress.h"
#include "cli/common/member_status.h"
#include "cli/node/node_rejoin.h"
#include "cli/common/nodes.h"
#include "cli/common/server.h"
#include "backup/archive/task.h"

namespace pgquorum::cli {
namespace {

using NamedArguments = std::vector<std::pair<std::string, std::string>>;

constexpr std::chrono::milliseconds kAskAgainAfter{200};
// A node that has found no Raft leader by then is taken for the first of a cluster to start.
constexpr std::chrono::seconds kLeaderWait{10};
// Beyond a drain's timeout, which is for the sessions: a primary has to restart as well.
constexpr std::chrono::seconds kHandOverWait{60};

NamedArguments NodeCall(const Arguments& arguments, const std::string& node) {
  return {{"node", node},
          {"timeout", std::to_string(arguments["timeout"].number) + " s"},
          {"dry_run", arguments["dry_run"].flag ? "on" : "off"}};
}

SteadyTime DeadlineOf(const Arguments& arguments) {
  return After(std::chrono::seconds(arguments["timeout"].number));
}

// Connects anew each time, because the asked node may restart. `goal` completes "NODE is not".
Status AwaitNode(const Arguments& arguments, const std::string& name, SteadyTime deadline,
                 const std::string& goal, const std::function<bool(const NodeInfo&)>& reached) {
  std::string seen;
  const bool in_time = AwaitUntil(deadline, kAskAgainAfter, [&] {
    Result<Connection> connection = arguments.Connect();
    const Result<NodeInfo> node =
        connection.ok() ? FindNode(connection.value(), name) : connection.status();
    seen = node.ok() ? "It is " + node.value().status + ". " + node.value().reason
                     : node.status().ToString();
    return reached(node.ok() ? node.value() : NodeInfo());
  });
  return in_time ? Status::Ok()
                 : WrongState(name + " is not " + goal + " after " +
                              std::to_string(arguments["timeout"].number) + " s")
                       .WithDetail(OneLine(seen))
                       .WithHint("Its server log says what it is waiting for.");
}

// Whether the command means the server of --data or PGDATA, and not one to reach through SQL.
Result<bool> MeansLocalServer(const Arguments& arguments) {
  const ConnectionTarget& target = arguments.target;
  const bool remote = !target.url.empty() || !target.host.empty() || !target.port.empty();
  if (!arguments["node"].given) {
    return remote || target.data.empty()
               ? InvalidArgument("a node's name, or --data without a host, is required")
               : Result<bool>(true);
  }
  if (remote || target.data.empty()) {
    return false;
  }
  const Result<LocalNode> own = ReadLocalNode(target.data);
  return own.ok() ? Result<bool>(own.value().identity.node_name == arguments["node"].text)
                  : own.status();
}

Status RefuseLocalOptions(const Arguments& arguments) {
  for (const char* option : {"bindir", "log", "mode"}) {
    if (arguments[option].given) {
      return InvalidArgument("--" + std::string(option) + " works only on the node's own machine")
          .WithHint("Run the command there, with the node's --data.");
    }
  }
  return Status::Ok();
}

Status StartLocalServer(const Arguments& arguments) {
  StartOptions options;
  options.data = arguments.target.data;
  options.bindir = arguments["bindir"].text;
  options.log = arguments["log"].text;
  options.timeout_s = arguments["timeout"].number;
  return NodeStart(options);
}

// Also without a drain in sight: a node that has just started may not have applied it yet.
Result<Output> EndDrain(const Arguments& arguments, const std::string& name) {
  Result<Connection> connection = arguments.Connect();
  const Result<Rows> ended =
      connection.ok()
          ? AskMember(connection.value(),
                      "SELECT EXISTS (SELECT FROM system.drains WHERE node_id = $1) AS drained, "
                      "system.undrain_node($1)",
                      {name})
          : connection.status();
  if (!ended.ok() && !NeedsNewerExtension(ended.status())) {
    return ended.status();
  }
  const bool undrained = ended.ok() && ended.value().Text(0, "drained") == "t";
  return Message(name + " is in service" + (undrained ? "; its drain has ended" : ""));
}

// PGDATA finds the server to start, but the login that PGUSER names may work only at PGHOST.
Status AwaitLeader(Arguments& arguments) {
  Arguments by_host = arguments;
  by_host.target.data.clear();
  Status login;
  const bool known = AwaitUntil(After(kLeaderWait), kAskAgainAfter, [&] {
    Result<Connection> connection = arguments.Connect();
    if (!connection.ok() && std::getenv("PGHOST") != nullptr && by_host.Connect().ok()) {
      arguments = by_host;
      connection = arguments.Connect();
    }
    const Result<bool> leader =
        connection.ok() ? KnowsLeader(connection.value()) : connection.status();
    login = leader.status();
    return leader.ok() && leader.value();
  });
  const std::string& name = arguments["node"].text;
  if (!known && !login.ok()) {
    return Status::Error(login.sqlstate(),
                         name + " runs, but this command could not log in and ask it")
        .WithDetail(login.detail().empty() ? login.message() : login.detail())
        .WithHint(
            "If it is drained, it stays so. Repeat the command with a login of pgquorum_operator.");
  }
  return known ? Status::Ok()
               : WrongState(name + " runs, but reaches no majority yet")
                     .WithHint(
                         "If it is drained, it stays so. Start the other nodes, and repeat the "
                         "command.");
}

Result<Output> StartNode(Arguments arguments) {
  const Result<bool> local = MeansLocalServer(arguments);
  Status status = local.ok() && !local.value() ? RefuseLocalOptions(arguments) : local.status();
  const bool named = arguments["node"].given;
  if (status.ok() && local.value() &&
      !(named && FindRunningServer(Absolute(arguments.target.data)))) {
    status = StartLocalServer(arguments);
  }
  if (!status.ok() || !named) {
    return status.ok() ? Result<Output>(Output("", {{"started", true}})) : status;
  }
  if (Status led = local.value() ? AwaitLeader(arguments) : Status::Ok(); !led.ok()) {
    return led;
  }
  const std::string& name = arguments["node"].text;
  Result<Connection> connection = arguments.Connect();
  const Result<NodeInfo> node =
      connection.ok() ? FindNode(connection.value(), name) : connection.status();
  if (!node.ok()) {
    return node.status();
  }
  if (!node.value().connected && !local.value()) {
    return WrongState(name + " is down, and only its own machine can start it")
        .WithHint("Run on " + node.value().host + ": pgquorum node start " + name + " --data DIR");
  }
  // Clients may return only when it has caught up.
  status = AwaitNode(arguments, name, DeadlineOf(arguments), "healthy", [](const NodeInfo& now) {
    return now.status == "healthy" || now.status == "drained" ||
           now.reason.starts_with(archive::kWarningPrefix);
  });
  return status.ok() ? EndDrain(arguments, name) : status;
}

// The worker is asked at its Raft address, which needs no login. A stop never depends on an answer.
void WarnIfWritesEnd(const std::string& data) {
  const Result<LocalNode> own = ReadLocalNode(data);
  const std::string warning = own.ok() && FindRunningServer(Absolute(data))
                                  ? AskStopWarning(own.value().state, own.value().identity.raft)
                                  : "";
  if (!warning.empty()) {
    Warn(warning);
  }
}

Result<Output> StopLocalServer(const Arguments& arguments) {
  WarnIfWritesEnd(arguments.target.data);
  StopOptions options;
  options.data = arguments.target.data;
  options.bindir = arguments["bindir"].text;
  options.mode = arguments["mode"].text;
  options.timeout_s = arguments["timeout"].number;
  options.dry_run = arguments["dry_run"].flag;
  if (Status s = NodeStop(options); !s.ok()) {
    return s;
  }
  return options.dry_run ? Message("would stop the server of " + options.data, {{"dry_run", true}})
                         : Output("", {{"stopped", true}});
}

Result<Output> StopNode(const Arguments& arguments) {
  const Result<bool> local = MeansLocalServer(arguments);
  if (local.ok() && local.value()) {
    return StopLocalServer(arguments);
  }
  const Status allowed = local.ok() ? RefuseLocalOptions(arguments) : local.status();
  const std::string& name = arguments["node"].text;
  Result<Connection> connection = allowed.ok() ? arguments.Connect() : allowed;
  const Result<NodeInfo> node =
      connection.ok() ? FindNode(connection.value(), name) : connection.status();
  if (!node.ok()) {
    const bool unknown = connection.ok() && node.status().sqlstate() == kInvalidArgument;
    return unknown ? node.status().WithDetail(
                         "A removed node is stopped on its own machine, with "
                         "--data or PGDATA.")
                   : node.status();
  }
  const SteadyTime deadline = DeadlineOf(arguments);
  Result<Output> ordered = CallFunction(connection.value(), "stop_node", NodeCall(arguments, name));
  const bool went_with_it = node.value().is_self && SessionEnded(ordered.status());
  if (arguments["dry_run"].flag || (!ordered.ok() && !went_with_it)) {
    return ordered;
  }
  const Status stopped = AwaitNode(arguments, name, deadline, "stopped",
                                   [](const NodeInfo& now) { return !now.connected; });
  return stopped.ok() ? Result<Output>(Message(name + " is stopped")) : stopped;
}

// An extension of release 0.1.0 can only move the primary role.
Result<Output> DrainWithoutRecords(const Arguments& arguments, const NodeInfo& node) {
  Warn("the cluster cannot drain connections until its extension is updated; the clients of " +
       node.name + " stay connected, and it can still be promoted");
  const bool dry_run = arguments["dry_run"].flag;
  if (node.role != "primary" || dry_run) {
    return Message(node.role == "primary" ? "would switch over from " + node.name
                                          : node.name + " is not the primary",
                   {{"dry_run", dry_run}});
  }
  const Result<std::string> primary =
      SwitchOver({arguments.target, "", false, false, arguments["timeout"].number, false});
  if (!primary.ok()) {
    return primary.status();
  }
  return Message(primary.value() + " is the primary instead of " + node.name, {{"dry_run", false}});
}

Status AwaitCopy(const Arguments& arguments, const std::string& name, SteadyTime deadline,
                 CopyProgress& progress) {
  std::string state;
  std::string detail;
  const bool ended = AwaitUntil(deadline, kAskAgainAfter, [&] {
    progress.Update();
    Result<Connection> connection = arguments.Connect();
    const Result<Rows> order =
        connection.ok() ? connection.value().Query(
                              "SELECT * FROM system.reinitializations WHERE node_id = $1", {name})
                        : connection.status();
    state = order.ok() ? order.value().Text(0, "state") : "";
    detail = order.ok() ? order.value().Text(0, "detail") : order.status().message();
    return !state.empty() && state != "pending" && state != "running";
  });
  return state == "succeeded" ? Status::Ok()
                              : WrongState("the new copy of " + name +
                                           (ended ? " has failed" : " is not finished yet"))
                                    .WithDetail(detail)
                                    .WithHint("See system.reinitializations and its server log.");
}

Result<Output> ReinitializeFormerMember(const Arguments& arguments, Connection& member,
                                        Status unknown) {
  const char* variable = std::getenv("PGDATA");
  const std::string data =
      arguments.target.data.empty() && variable != nullptr ? variable : arguments.target.data;
  const Result<LocalNode> own = data.empty() ? unknown : ReadLocalNode(data);
  return own.ok() && own.value().identity.node_name == arguments["node"].text
             ? RejoinNode(arguments, member, own.value())
             : std::move(unknown).WithDetail(
                   "A former member joins anew if this runs on its machine, with its PGDATA.");
}

Result<Output> ReinitializeNode(const Arguments& arguments) {
  const std::string& name = arguments["node"].text;
  const SteadyTime deadline = DeadlineOf(arguments);
  Result<Connection> connection = arguments.Connect();
  const Result<NodeInfo> before =
      connection.ok() ? FindNode(connection.value(), name) : connection.status();
  if (connection.ok() && before.status().sqlstate() == kInvalidArgument) {
    return ReinitializeFormerMember(arguments, connection.value(), before.status());
  }
  const auto nodes = before.ok() ? ListNodes(connection.value()) : before.status();
  if (!nodes.ok()) {
    return nodes.status();
  }
  CopyProgress progress("pgquorum repair of " + name);
  for (const NodeInfo& source : nodes.value()) {
    if (CopyProgress::Wanted() && source.Serves() && source.name != name) {
      progress.AddSource(source.is_self ? arguments.Connect()
                                        : ConnectToNode(connection.value(), source));
    }
  }
  // The server waits for an hour at most; a longer copy is awaited below.
  NamedArguments named = NodeCall(arguments, name);
  named[1].second = std::to_string(std::min(arguments["timeout"].number, 3600)) + " s";
  Result<Output> ordered =
      CallFunction(connection.value(), "reinitialize_node", named, [&] { progress.Update(); });
  const bool under_way = SessionEnded(ordered.status()) || ordered.status().sqlstate() == "08007";
  if (arguments["dry_run"].flag || !before.value().connected || (!ordered.ok() && !under_way)) {
    return ordered;
  }
  Status back = AwaitCopy(arguments, name, deadline, progress);
  if (back.ok()) {
    back = AwaitNode(arguments, name, deadline, "back with a new copy", [&](const NodeInfo& now) {
      return now.Serves() && now.boot_id != before.value().boot_id;
    });
  }
  return back.ok() ? Result<Output>(Message(name + " has a new copy of the data")) : back;
}

struct NodeVersions {
  std::string running;
  std::string installed;  // the files on its machine
  std::string extension;
};

Result<NodeVersions> AskVersions(const Arguments& arguments, const std::string& name) {
  Arguments of_node = arguments;
  of_node.asked_node = name;
  Result<Connection> connection = of_node.Connect();
  const Result<Rows> rows =
      connection.ok()
          ? AskMember(connection.value(),
                      "SELECT system.version(), default_version, installed_version FROM "
                      "pg_catalog.pg_available_extensions WHERE name = 'pgquorum'")
          : connection.status();
  if (!rows.ok() || rows.value().values.empty()) {
    return rows.ok() ? WrongState("pgquorum is not installed on " + name) : rows.status();
  }
  return NodeVersions{rows.value().Text(0, "version"), rows.value().Text(0, "default_version"),
                      rows.value().Text(0, "installed_version")};
}

Result<Output> UpgradeNode(const Arguments& arguments) {
  const std::string& name = arguments["node"].text;
  const Result<NodeVersions> before = AskVersions(arguments, name);
  if (!before.ok()) {
    return before.status();
  }
  const std::string& installed = before.value().installed;
  if (arguments["version"].given && arguments["version"].text != installed) {
    return WrongState("version " + arguments["version"].text + " is not installed on " + name)
        .WithDetail("Its machine has version " + installed + ".")
        .WithHint("Install the new version there, and repeat the command.");
  }
  const bool dry_run = arguments["dry_run"].flag;
  const Status restarted = RestartQuietly(
      {arguments.target, {name}, false, arguments["timeout"].number, false, dry_run});
  const Result<NodeVersions> after = restarted.ok() ? AskVersions(arguments, name) : restarted;
  if (!after.ok()) {
    return after.status();
  }
  if (!dry_run && after.value().running != installed) {
    return WrongState(name + " runs version " + after.value().running + " after its restart")
        .WithHint("Check that its server loads the libraries of version " + installed + ".");
  }
  if (!dry_run && after.value().extension != installed) {
    Say("when every node runs " + installed +
        ", run ALTER EXTENSION pgquorum UPDATE on the primary");
  }
  return Message((dry_run ? "would restart " + name + " with version " : name + " runs version ") +
                     installed + " (before: " + before.value().running + ")",
                 {{"version", installed}, {"dry_run", dry_run}});
}

}  // namespace

Result<Output> DrainNode(const Arguments& arguments, const std::string& node) {
  const SteadyTime deadline = DeadlineOf(arguments) + kHandOverWait;
  std::optional<NodeInfo> before;
  const auto drain = [&]() -> Result<Output> {
    Result<Connection> connection = arguments.Connect();
    const Result<NodeInfo> found =
        connection.ok() ? FindNode(connection.value(), node) : connection.status();
    if (!found.ok()) {
      return found.status();
    }
    before = found.value();
    return CallFunction(connection.value(), "drain_node", NodeCall(arguments, node));
  };
  // A primary restarts when it hands over, and ends the call early. The drain itself goes on.
  Result<Output> drained = drain();
  const auto ended_early = [&] {
    return before && !arguments["dry_run"].flag &&
           (SessionEnded(drained.status()) ||
            (drained.ok() && before->is_self && before->role == "primary"));
  };
  const bool under_way = ended_early();
  const auto unfinished = [&] {
    const std::string state = drained.status().sqlstate();
    // RX100: still the primary, and busy with this very switchover. The others: not ready yet.
    return under_way && (ended_early() || state == "RX100" || state == "RX000" || state == "RX007");
  };
  while (unfinished() && After({}) < deadline) {
    Pause(kAskAgainAfter);
    drained = drain();
  }
  return before && NeedsNewerExtension(drained.status()) ? DrainWithoutRecords(arguments, *before)
                                                         : drained;
}

std::vector<Verb> NodeVerbs() {
  const Parameter bindir = TextParameter("--bindir", "Directory of the server's programs");
  const Parameter any_node = TextParameter("node", "Name of the node (default: that of --data)");
  const Parameter tag = TextParameter("tag", "Name of the tag").Required();
  return {
      ServerVerb("node start", "Start the server; given a name, also await it and end its drain",
                 {any_node, bindir,
                  TextParameter("--log",
                                "File for the server's output (default: server.log in "
                                "the state directory)"),
                  TimeoutParameter("Seconds to wait", 86400).Default("60")},
                 StartNode),
      ServerVerb(
          "node stop", "Stop the server",
          {any_node, bindir, TextParameter("--mode", "smart, fast or immediate").Default("fast"),
           TimeoutParameter("Seconds to wait", 86400).Default("60"), DryRunParameter()},
          StopNode),
      ActionVerb(
          "node drain", "Take a node out of service: no clients, and never the primary",
          {NodeParameter(),
           TimeoutParameter("Seconds after which its sessions are ended").Default("300"),
           DryRunParameter()},
          [](const Arguments& arguments) { return DrainNode(arguments, arguments["node"].text); }),
      CallVerb("node undrain", "Put a drained node back in service", "undrain_node",
               {NodeParameter(), DryRunParameter()}, "{} is no longer drained"),
      ActionVerb("node upgrade", "Restart a node with the version that is installed on its machine",
                 {NodeParameter(), TextParameter("--version", "Refuse if another one is installed"),
                  TimeoutParameter().Default("120"), DryRunParameter()},
                 UpgradeNode),
      ActionVerb("node reinit", "Replace a standby's data with a new copy",
                 {NodeParameter(), TimeoutParameter("Seconds to wait", 86400).Default("3600"),
                  DryRunParameter()},
                 ReinitializeNode),
      CallVerb("node fence", "Cut a node off from clients and from promotion", "fence_node",
               {NodeParameter(), TextParameter("--reason", "Why, for the record"),
                TextParameter("--method", "How (default: pgquorum.fencing_method)")
                    .OneOf({"network_isolation", "power_management"}),
                FlagParameter("--force", "Also if the cluster cannot spare the node"),
                TimeoutParameter(), DryRunParameter()}),
      CallVerb("node confirm-fence", "Declare that a node whose fence failed is off",
               "confirm_fence", {NodeParameter(), DryRunParameter()}),
      CallVerb("node unfence", "Let a fenced node return", "unfence_node",
               {NodeParameter(), TimeoutParameter(), DryRunParameter()}),
      CallVerb("node role", "Make a voter an observer, or an observer a voter", "set_node_role",
               {NodeParameter(), TextParameter("role", "follower or observer").Required(),
                TimeoutParameter(), DryRunParameter()}),
      CallVerb("node priority", "Set how much a node is preferred as the primary", "set_priority",
               {NodeParameter(),
                NumberParameter("priority", "0 is chosen only if no other node can be", 0, 100)
                    .Required()},
               "the priority of {} is set"),
      CallVerb("node tag", "Set a tag of a node, such as nofailover or zone", "set_node_tag",
               {NodeParameter(), tag, TextParameter("value", "Its value").Default("true")},
               "the tag of {} is set"),
      ActionVerb("node untag", "Remove a tag of a node", {NodeParameter(), tag},
                 [](const Arguments& arguments) -> Result<Output> {
                   Result<Connection> connection = arguments.Connect();
                   const std::string& node = arguments["node"].text;
                   const Status removed =
                       connection.ok() ? AskMember(connection.value(),
                                                   "SELECT system.set_node_tag($1, $2, NULL)",
                                                   {node, arguments["tag"].text})
                                             .status()
                                       : connection.status();
                   return removed.ok()
                              ? Result<Output>(Message("the tag of " + node + " is removed"))
                              : removed;
                 })};
}

}  // namespace pgquorum::cli
