// pgquorum: the command line of the cluster. This file is the grammar; the verbs are beside it.
#include <string>

#include <CLI/CLI.hpp>

#include "cli/commands.h"
#include "cli/console.h"
#include "cli/grammar.h"
#include "cli/node_address.h"
#include "cli/node_detach.h"
#include "cli/sandbox.h"
#include "cli/site_init.h"
#include "pgcommon/version.h"
#include "transport/token.h"

namespace pgquorum::cli {
namespace {

int FinishStatus(const Status& status, bool healthy) {
  if (!status.ok()) {
    return ReportError(status);
  }
  return healthy ? kExitOk : kExitUnhealthy;
}

void AddMoveStateVerb(CLI::App* node, Action& action) {
  auto* options = Make<MoveStateOptions>();
  CLI::App* move = node->add_subcommand(
      "move-state",
      "Move the state directory of a stopped node; rerun to resume after an interruption");
  move->add_option("--data", options->data, "Data directory")->required()->envname("PGDATA");
  move->add_option("--to", options->to, "New location: an empty or nonexistent directory")
      ->required();
  move->add_flag("--json", options->json, "For programs");
  move->callback([=, &action] { action = [=] { return Finish(NodeMoveState(*options)); }; });
}

void AddNodeVerbs(CLI::App& app, Action& action) {
  CLI::App* node = app.add_subcommand("node", "This machine's server")->require_subcommand(1);
  AddInitVerb(node, action);

  auto* start_options = Make<StartOptions>();
  CLI::App* start = node->add_subcommand("start", "Start the server");
  AddNodeOptions(start, start_options);
  start->add_option("--log", start_options->log,
                    "File for the server's output (default: server.log in the state directory)");
  start->add_option("--timeout", start_options->timeout_s, "Seconds to wait")
      ->check(CLI::Range(1, 86400));
  start->callback([=, &action] { action = [=] { return Finish(NodeStart(*start_options)); }; });

  auto* stop_options = Make<StopOptions>();
  CLI::App* stop = node->add_subcommand("stop", "Stop the server");
  AddNodeOptions(stop, stop_options);
  stop->add_option("--mode", stop_options->mode, "smart, fast or immediate")->capture_default_str();
  stop->add_option("--timeout", stop_options->timeout_s, "Seconds to wait")
      ->check(CLI::Range(1, 86400));
  stop->callback([=, &action] { action = [=] { return Finish(NodeStop(*stop_options)); }; });
  AddMoveStateVerb(node, action);
  AddSetAddressVerb(node, action);
  AddDetachVerb(node, action);
}

void AddFailoverVerb(CLI::App* cluster, Action& action) {
  auto* options = Make<FailoverOptions>();
  CLI::App* failover =
      cluster->add_subcommand("failover", "Make another node the primary, without losing anything");
  failover->add_option("--data", options->data, "Data directory of a member on this machine");
  failover->add_option("--url", options->url, "Connection string of a member");
  failover->alias("switchover");
  failover->add_option("node,--to,--target", options->to,
                       "Node that becomes the primary (default: the best one)");
  CLI::Option* immediate = failover->add_flag(
      "--immediate", options->immediate, "In an emergency: without the checks of health and lag");
  failover
      ->add_flag("--accept-loss", options->accept_loss,
                 "Go on without a full quorum: acknowledged commits may be lost")
      ->needs(immediate);
  failover->add_option("--timeout", options->timeout_s, "Seconds to wait")
      ->check(CLI::Range(1, 3600))
      ->capture_default_str();
  failover->add_flag("--json", options->json, "For programs");
  failover->callback([=, &action] { action = [=] { return Finish(ClusterFailover(*options)); }; });
}

void AddRestartVerb(CLI::App* cluster, Action& action) {
  auto* options = Make<RestartOptions>();
  CLI::App* restart = cluster->add_subcommand(
      "restart", "Restart the servers one after the other, the primary's last, after a switchover");
  restart->add_option("nodes", options->nodes, "Only these nodes (default: all)");
  restart->add_flag("--pending", options->pending,
                    "Only nodes with a changed parameter that waits for a restart");
  restart->add_option("--data", options->data, "Data directory of a member on this machine");
  restart->add_option("--url", options->url, "Connection string of a member");
  restart->add_option("--timeout", options->timeout_s, "Seconds to wait for each node")
      ->check(CLI::Range(1, 3600))
      ->capture_default_str();
  restart->add_flag("--json", options->json, "For programs");
  restart->callback([=, &action] { action = [=] { return Finish(ClusterRestart(*options)); }; });
}

// What verbs about one member have in common.
template <typename Options>
CLI::App* AddMemberVerb(CLI::App* cluster, Action& action, const char* name,
                        const char* description, Status (*verb)(const Options&), Options* options) {
  CLI::App* command = cluster->add_subcommand(name, description);
  command->add_option("node", options->node, "Name of the node")->required();
  command->add_option("--data", options->data, "Data directory of a member on this machine");
  command->add_option("--url", options->url, "Connection string of a member");
  command->add_option("--timeout", options->timeout_s, "Seconds to wait")
      ->check(CLI::Range(1, 3600))
      ->capture_default_str();
  command->callback([=, &action] { action = [=] { return Finish(verb(*options)); }; });
  return command;
}

void AddForceQuorumVerb(CLI::App* cluster, Action& action) {
  auto* options = Make<ForceQuorumOptions>();
  CLI::App* force = cluster->add_subcommand(
      "force-quorum", "Force a quorum after losing most voters permanently; may lose data");
  force
      ->add_option("--data", options->data,
                   "Data directory of a surviving node, with its server stopped")
      ->required()
      ->envname("PGDATA");
  force->add_option("--nodes", options->nodes, "The surviving nodes, including this one")
      ->required()
      ->delimiter(',');
  force->add_flag("--confirm-data-loss", options->confirm_data_loss,
                  "Confirm that the other nodes stay off and that data only they had may be lost");
  force->add_flag("--json", options->json, "For programs");
  force->callback([=, &action] { action = [=] { return Finish(ClusterForceQuorum(*options)); }; });
}

void AddClusterVerbs(CLI::App& app, Action& action) {
  CLI::App* cluster = app.add_subcommand("cluster", "The cluster")->require_subcommand(1);
  auto* token_options = Make<TokenOptions>();
  CLI::App* token = cluster->add_subcommand("token", "Print a token that lets new nodes join");
  token->add_option("--data", token_options->data, "Data directory of a member on this machine");
  token->add_option("--url", token_options->url, "Connection string of a member");
  token->add_option("--lifetime", token_options->lifetime_s, "Seconds until it expires")
      ->check(CLI::Range(1, 7 * 86400))
      ->capture_default_str();
  token->add_option("--uses", token_options->uses, "Number of nodes that may join with it")
      ->check(CLI::Range(1, transport::kMaxTokenUses))
      ->capture_default_str();
  token->add_option("--timeout", token_options->timeout_s, "Seconds to wait for a starting node")
      ->check(CLI::Range(0, 3600))
      ->capture_default_str();
  token->callback([=, &action] { action = [=] { return Finish(ClusterToken(*token_options)); }; });

  AddJoinVerb(cluster, action);

  auto* status_options = Make<StatusOptions>();
  CLI::App* status = cluster->add_subcommand("status", "Show the nodes and their state");
  status->add_option("--data", status_options->data, "Data directory of a member on this machine");
  status->add_option("--url", status_options->url, "Connection string of a member");
  status->add_flag("--json", status_options->json, "For programs");
  status->callback([=, &action] {
    action = [=] {
      bool healthy = false;
      const Status shown = ClusterStatus(*status_options, &healthy);
      return FinishStatus(shown, healthy);
    };
  });
  AddFailoverVerb(cluster, action);
  AddRestartVerb(cluster, action);
  AddMemberVerb(cluster, action, "remove", "Take a node out of the cluster for good", ClusterRemove,
                Make<MemberOptions>());
  auto* drain_options = Make<DrainOptions>();
  AddMemberVerb(cluster, action, "drain",
                "Drain a node for maintenance: move the primary role away and do not promote it",
                ClusterDrain, drain_options)
      ->add_flag("--end", drain_options->end, "Make a drained node eligible for promotion again");
  AddForceQuorumVerb(cluster, action);
}

CLI::App* AddSandboxNodeVerb(CLI::App* sandbox, Action& action, const char* name,
                             const char* description, Status (*verb)(const SandboxNodeOptions&),
                             SandboxNodeOptions* options) {
  CLI::App* command = sandbox->add_subcommand(name, description);
  command->add_option("--dir", options->dir, "Directory of the sandbox")->required();
  command->add_option("node", options->node, "Node, as node1")->required();
  command->callback([=, &action] { action = [=] { return Finish(verb(*options)); }; });
  return command;
}

void AddSandboxUp(CLI::App* sandbox, Action& action) {
  auto* options = Make<SandboxUpOptions>();
  CLI::App* up = sandbox->add_subcommand("up", "Make a cluster and start it");
  up->add_option("--nodes", options->nodes, "Number of nodes")->capture_default_str();
  up->add_option("--dir", options->dir, "Directory for everything")->required();
  up->add_option("--port", options->port, "First of 2 x NODES ports")->capture_default_str();
  up->add_option("--hosts", options->hosts, "Addresses of the nodes (default: 127.0.0.1)")
      ->delimiter(',');
  up->add_option("--namespaces", options->namespaces, "Network namespaces of the nodes; needs root")
      ->delimiter(',');
  up->add_option("--set", options->settings, "NAME=VALUE for postgresql.conf; may be repeated");
  up->add_flag("--supervise", options->supervise, "Restart a dead server after 100 ms");
  up->add_flag("--witness", options->witness, "The last node votes and holds no data");
  up->add_option("--timeout", options->timeout_s, "Seconds to wait")->check(CLI::Range(1, 86400));
  up->add_option("--bindir", options->bindir, "Directory of the server's programs");
  up->callback([=, &action] { action = [=] { return Finish(SandboxUp(*options)); }; });
}

void AddSandboxVerbs(CLI::App& app, Action& action) {
  CLI::App* sandbox =
      app.add_subcommand("sandbox", "Local clusters for trying things")->require_subcommand(1);
  AddSandboxUp(sandbox, action);

  auto* status_options = Make<SandboxStatusOptions>();
  CLI::App* status = sandbox->add_subcommand("status", "Show processes and nodes");
  status->add_option("--dir", status_options->dir, "Directory of the sandbox")->required();
  status->add_flag("--json", status_options->json, "For programs");
  status->callback([=, &action] {
    action = [=] {
      bool healthy = false;
      const Status shown = SandboxStatus(*status_options, &healthy);
      return FinishStatus(shown, healthy);
    };
  });

  auto* node = Make<SandboxNodeOptions>();
  AddSandboxNodeVerb(sandbox, action, "kill", "kill -9 every process of a node", SandboxKill, node)
      ->add_flag("--postmaster", node->postmaster_only, "The postmaster alone");
  AddSandboxNodeVerb(sandbox, action, "pause", "SIGSTOP a node", SandboxPause, node);
  AddSandboxNodeVerb(sandbox, action, "resume", "SIGCONT a node", SandboxResume, node);
  AddSandboxNodeVerb(sandbox, action, "start", "Start a node", SandboxStart, node);
  AddSandboxNodeVerb(sandbox, action, "stop", "Stop a node", SandboxStop, node)
      ->add_option("--mode", node->mode, "smart, fast or immediate")
      ->check(CLI::IsMember({"smart", "fast", "immediate"}))
      ->capture_default_str();
  // For `sandbox` itself: the parent process of a node.
  AddSandboxNodeVerb(
      sandbox, action, "keep", "",
      [](const SandboxNodeOptions& options) { return SandboxKeep(options.dir, options.node); },
      node)
      ->group("");

  CLI::App* down = sandbox->add_subcommand("down", "Kill all nodes and remove the sandbox");
  down->add_option("--dir", node->dir, "Directory of the sandbox")->required();
  down->callback([=, &action] { action = [=] { return Finish(SandboxDown(node->dir)); }; });
}

int Main(int argc, char** argv) {
  CLI::App app{"pgquorum: PostgreSQL servers as one cluster"};
  app.set_version_flag("--version", std::string("pgquorum ") + kVersion);
  app.require_subcommand(1);
  app.fallthrough();  // inherited by the commands: -q may follow them
  bool quiet = false;
  app.add_flag("-q,--quiet", quiet, "No progress on standard error");
  app.footer("Exit codes: 0 done; 1 failed; 2 wrong arguments; 3 not healthy (status)");
  Action action;
  AddNodeVerbs(app, action);
  AddClusterVerbs(app, action);
  AddSiteVerbs(app, action);
  AddSandboxVerbs(app, action);
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& error) {
    // Help and version are "errors" to CLI11, with exit code 0.
    const int code = app.exit(error);
    return code == 0 ? kExitOk : kExitUsage;
  }
  SetQuiet(quiet);
  return action();
}

}  // namespace
}  // namespace pgquorum::cli

int main(int argc, char** argv) {
  return pgquorum::cli::Main(argc, argv);
}
