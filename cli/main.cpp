// pgquorum: the command line of the cluster. This file has the grammar of the commands that work
// on local files; the others are tables (verb.h).
#include <cstdio>
#include <string>

#include <unistd.h>

#include <CLI/CLI.hpp>

#include "cli/backup/work.h"
#include "cli/grammar/commands.h"
#include "cli/common/console.h"
#include "cli/grammar/grammar.h"
#include "cli/node/node_address.h"
#include "cli/node/node_detach.h"
#include "cli/sandbox/sandbox.h"
#include "cli/setup/site_init.h"
#include "cli/grammar/task_help.h"
#include "cli/grammar/verb.h"
#include "cli/grammar/verb_grammar.h"
#include "pgcommon/version.h"

namespace pgquorum::cli {
namespace {

int FinishStatus(const Status& status, bool healthy) {
  if (!status.ok()) {
    return ReportError(status);
  }
  return healthy ? kExitOk : kExitUnhealthy;
}

// The option may also precede the command.
void AddJsonFlag(CLI::App* command) {
  command->add_flag("--json", Make<CommonOptions>()->json, "For programs");
}

// Called by the chosen command if it prints JSON itself. Returns whether it shall.
bool TakeJsonFlag() {
  Make<CommonOptions>()->json_printed = true;
  return Make<CommonOptions>()->json;
}

void AddMoveStateVerb(CLI::App* node, Action& action) {
  auto* options = Make<MoveStateOptions>();
  CLI::App* move = node->add_subcommand(
      "move-state",
      "Move the state directory of a stopped node; rerun to resume after an interruption");
  move->add_option("--data", options->data, "Data directory")->required()->envname("PGDATA");
  move->add_option("--to", options->to, "New location: an empty or nonexistent directory")
      ->required();
  AddJsonFlag(move);
  move->callback([=, &action] {
    options->json = TakeJsonFlag();
    action = [=] { return Finish(NodeMoveState(*options)); };
  });
}

void AddNodeVerbs(CLI::App& app, Action& action) {
  CLI::App* node = app.add_subcommand("node", "Set up, start, stop and maintain one node")
                       ->require_subcommand(1);
  AddInitVerb(node, action);
  AddMoveStateVerb(node, action);
  AddSetAddressVerb(node, action);
  AddRelocateVerb(node, action);
  AddDetachVerb(node, action);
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
  force->add_flag("--dry-run", options->dry_run, "Check without writing the request");
  AddJsonFlag(force);
  force->callback([=, &action] {
    options->json = TakeJsonFlag();
    action = [=] { return Finish(ClusterForceQuorum(*options)); };
  });
}

void AddClusterVerbs(CLI::App& app, Action& action) {
  CLI::App* cluster =
      app.add_subcommand("cluster", "Members, health and the primary role")->require_subcommand(1);
  AddJoinVerb(cluster, action);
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
  up->add_option("--port", options->port, "First of 3 x NODES ports")->capture_default_str();
  up->add_option("--hosts", options->hosts, "Addresses of the nodes (default: 127.0.0.1)")
      ->delimiter(',');
  up->add_option("--namespaces", options->namespaces, "Network namespaces of the nodes; needs root")
      ->delimiter(',');
  up->add_option("--set", options->settings, "NAME=VALUE for postgresql.conf; may be repeated");
  up->add_flag("--supervise", options->supervise, "Restart a dead server after 100 ms");
  up->add_flag("--fusion", options->fusion, "All data nodes read and write fusion tables");
  up->add_option("--standby-of", options->standby_of,
                 "Directory of a sandbox; the new one is its standby cluster")
      ->excludes("--fusion");
  up->add_option("--shard-groups", options->shard_groups,
                 "Further clusters, as shard groups of the database postgres")
      ->check(CLI::Range(1, kMaxSandboxShards))
      ->excludes("--standby-of")
      ->excludes("--hosts")
      ->excludes("--namespaces");
  up->add_option("--shard-nodes", options->shard_nodes,
                 "Nodes of each shard group (default: --nodes)")
      ->check(CLI::Range(1, 16))
      ->needs("--shard-groups");
  up->add_flag("--witness", options->witness, "The last node votes and holds no data");
  up->add_option("--timeout", options->timeout_s, "Seconds to wait")->check(CLI::Range(1, 86400));
  up->add_option("--bindir", options->bindir, "Directory of the server's programs");
  up->callback([=, &action] { action = [=] { return Finish(SandboxUpWithShards(*options)); }; });
}

void AddSandboxVerbs(CLI::App& app, Action& action) {
  CLI::App* sandbox =
      app.add_subcommand("sandbox", "Local clusters for trying things")->require_subcommand(1);
  AddSandboxUp(sandbox, action);

  auto* status_options = Make<SandboxStatusOptions>();
  CLI::App* status = sandbox->add_subcommand("status", "Show processes and nodes");
  status->add_option("--dir", status_options->dir, "Directory of the sandbox")->required();
  AddJsonFlag(status);
  status->callback([=, &action] {
    status_options->json = TakeJsonFlag();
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

// Without a command.
int RunStandardInput(const CLI::App& app, const CommonOptions& common) {
  if (isatty(STDIN_FILENO) == 1) {
    std::fputs(app.help().c_str(), stderr);
    return kExitUsage;
  }
  Arguments arguments;
  arguments.target = common.target;
  arguments.json = common.json;
  return RunVerb(ScriptVerb(), arguments);
}

int RunChosen(const Action& action, const CommonOptions& common) {
  const ConnectionTarget& to = common.target;
  if (!common.target_used &&
      !(to.url + to.data + to.host + to.port + to.user + to.dbname).empty()) {
    return ReportError(
        InvalidArgument("this command connects to no member, or has its own options for it")
            .WithHint("Its --help lists its options, which must follow it."));
  }
  if (!common.json || common.json_printed) {
    return action();
  }
  ReserveStdoutForJson();
  const int code = action();
  if (code == kExitOk) {
    PrintJsonDocument({{"messages", SaidSoFar()}});
  }
  return code;
}

int Main(std::vector<std::string> words) {
  if (!words.empty() && words.front() == backup::kWorkArgument) {
    return RunBackupWork();
  }
  CLI::App app{"pgquorum: PostgreSQL servers as one cluster", "pgquorum"};
  app.set_version_flag("--version", std::string("pgquorum ") + kVersion);
  app.require_subcommand(0, 1);
  app.fallthrough();  // inherited by the commands: -q may follow them
  bool quiet = false;
  app.add_flag("-q,--quiet", quiet, "No progress on standard error");
  CommonOptions& common = *Make<CommonOptions>();
  AddCommonOptions(app, common);
  app.footer("Exit codes: 0 done; 1 failed; 2 wrong arguments; 3 not healthy (status, doctor)");
  Action action;
  AddNodeVerbs(app, action);
  AddClusterVerbs(app, action);
  AddSiteVerbs(app, action);
  AddSandboxVerbs(app, action);
  AddSetupDefaults(app, action);
  AddTableVerbs(app, common, action);
  AddStandbyClusterVerb(app.get_subcommand("dr"), action);
  ArrangeHelpByTask(app);
  if (!words.empty() && words.front() == kCompleteArgument) {
    words.erase(words.begin());
    std::fputs(CompleteWord(DescribeGrammar(app), words).c_str(), stdout);
    return kExitOk;
  }
  if (!words.empty() && words.front() == "--init-rac") {
    words.front() = "init-rac";
  }
  try {
    app.parse(std::vector<std::string>(words.rbegin(), words.rend()));
  } catch (const CLI::ParseError& error) {
    // Help and version are "errors" to CLI11, with exit code 0.
    const int code = app.exit(error);
    return code == 0 ? kExitOk : kExitUsage;
  }
  SetQuiet(quiet);
  return action ? RunChosen(action, common) : RunStandardInput(app, common);
}

}  // namespace
}  // namespace pgquorum::cli

int main(int argc, char** argv) {
  return pgquorum::cli::Main({argv + (argc > 0 ? 1 : 0), argv + argc});
}
