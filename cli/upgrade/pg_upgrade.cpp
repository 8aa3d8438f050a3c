#include "cli/upgrade/pg_upgrade.h"

#include <csignal>
#include <iostream>

#include <unistd.h>

#include "cli/common/await.h"
#include "cli/setup/setup_directories.h"

namespace pgquorum::cli {
namespace {

constexpr char kUpgradeLogs[] = "pg_upgrade_output.d";

Status KeepUpgradeLogs(const OldNode& old, const SetupPlan& plan, const std::string& output) {
  constexpr std::size_t kShownBytes = 1000;
  const fs::path kept = fs::path(old.node.state) / kUpgradeLogs;
  RemoveQuietly(kept, true);
  std::error_code error;
  fs::copy(plan.data / kUpgradeLogs, kept, fs::copy_options::recursive, error);
  const std::size_t last_step = output.rfind(" ok\n");
  return SystemError("pg_upgrade failed")
      .WithDetail(
          OneLine(output.substr(last_step == std::string::npos ? 0 : last_step + 4, kShownBytes)))
      .WithHint(error ? "" : "The files that it names are now below " + kept.string() + ".");
}

}  // namespace

Status CreateUpgradeTarget(const OldNode& old, const SetupPlan& plan, int version) {
  Command command;
  command.argv = {
      plan.installation.Program("initdb"), "--no-sync", "--auth=reject",
      "--username=" + old.Setting("superuser"),
      "--wal-segsize=" +
          std::to_string(std::strtol(old.Setting("wal_segment_size").c_str(), nullptr, 10) >> 20)};
  if (plan.config.checksums || version >= 18) {
    command.argv.emplace_back(plan.config.checksums ? "--data-checksums" : "--no-data-checksums");
  }
  if (old.Setting("data_directory_mode") == "0750") {
    command.argv.emplace_back("--allow-group-access");
  }
  if (version < 16) {  // later versions of pg_upgrade copy these
    command.argv.insert(command.argv.end(), {"--encoding=" + old.Setting("server_encoding"),
                                             "--lc-collate=" + old.Setting("lc_collate"),
                                             "--lc-ctype=" + old.Setting("lc_ctype")});
  }
  return FillDataDirectory(plan, command, "create data directory " + plan.data.string());
}

Status RunPgUpgrade(const OldNode& old, const SetupPlan& plan, const ServerDirectory& target,
                    const std::vector<std::string>& options) {
  // Its servers listen only in this private directory. It writes its scripts where it is started.
  std::string sockets = "/tmp/pgquorum-upgrade-XXXXXX";
  if (chdir(plan.state.c_str()) != 0 || mkdtemp(sockets.data()) == nullptr) {
    return SystemErrorErrno("could not prepare the directories of pg_upgrade");
  }
  const std::string server = "-c hba_file=" + sockets + "/hba -c archive_mode=off";
  Command command;
  command.argv = {plan.installation.Program("pg_upgrade"),
                  "--old-bindir=" + old.Setting("bindir"),
                  "--old-datadir=" + old.directory.config.string(),
                  "--new-datadir=" + target.config.string(),
                  "--old-port=" + old.Setting("port"),
                  "--new-port=1",
                  "--socketdir=" + sockets,
                  "--username=" + old.Setting("superuser"),
                  "--old-options=" + server,
                  "--new-options=" + server};
  command.argv.insert(command.argv.end(), options.begin(), options.end());
  command.environment.emplace_back("PGOPTIONS", pinned::LoginOptions(pinned::kUndisturbed).c_str());
  std::string output;
  command.on_output = [&output](std::string_view text) {
    output += text;
    std::cerr << (IsQuiet() ? "" : text);
    return true;
  };
  const Status written = WriteFile(sockets + "/hba", "local all all trust\n");
  const Result<Outcome> outcome = written.ok() ? Run(command) : written;
  // An interrupted pg_upgrade leaves its servers running.
  for (const ServerDirectory& directory : {old.directory, target}) {
    if (const auto left = FindRunningServer(directory.data);
        left && left->socket_directory == sockets) {
      kill(left->pid, SIGINT);
      AwaitUntil(After(std::chrono::minutes(5)), std::chrono::milliseconds(50),
                 [&] { return !ProcessLives(left->pid); });
    }
  }
  RemoveQuietly(sockets, true);
  if (chdir("/") != 0) {
    return SystemErrorErrno("could not change to the root directory");
  }
  return !outcome.ok() || outcome.value().ok()
             ? outcome.status()
             : KeepUpgradeLogs(old, plan, output + outcome.value().err);
}

}  // namespace pgquorum::cli
