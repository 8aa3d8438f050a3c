#include "cli/setup/setup_checks.h"

#include <algorithm>
#include <cerrno>
#include <fstream>
#include <sstream>
#include <system_error>

#include <unistd.h>

#include "cli/common/console.h"
#include "cli/setup/address_checks.h"
#include "cli/setup/setup_directories.h"

namespace pgquorum::cli {
namespace {

// An address that is not up yet is no error: the server may be started later, or elsewhere.
Status CheckPortFree(const identity::Endpoint& endpoint, const std::string& option) {
  const std::optional<int> error = ProbeEndpoint(endpoint);
  if (!error) {
    Warn("the host of " + option + ", \"" + endpoint.host + "\", is unknown on this machine");
    return Status::Ok();
  }
  if (error == EADDRNOTAVAIL) {
    Warn("the host of " + option + ", \"" + endpoint.host + "\", is no address of this machine");
  }
  return error != EADDRINUSE
             ? Status::Ok()
             : WrongState("address " + endpoint.Format() + " of " + option + " is in use")
                   .WithHint("Stop the program that listens there, or choose another port.");
}

// A cluster on one machine works with any name.
Status CheckReachable(const identity::NodeIdentity& node) {
  if (std::ranges::any_of(node.join_addresses, IsOnAnotherMachine)) {
    return CheckNotLoopback(node);
  }
  WarnOfLoopback(node);
  return Status::Ok();
}

// 0 if the file does not say, as in release 0.1.0.
int BuiltFor(const fs::path& library) {
  constexpr std::string_view kMark = "pgquorum built for PostgreSQL ";
  std::ostringstream content;
  content << std::ifstream(library, std::ios::binary).rdbuf();
  const std::size_t at = content.view().find(kMark);
  int version = 0;
  if (at != std::string_view::npos) {
    std::istringstream(std::string(content.view().substr(at + kMark.size(), 2))) >> version;
  }
  return version;
}

Command ShowDataDirectory(const Installation& installation, const fs::path& config) {
  Command command;
  command.argv = {installation.Program("postgres"), "-C", "data_directory", "-D", config.string()};
  command.environment = {{"LC_ALL", "C"}};
  return command;
}

Status CheckSettings(const SetupPlan& plan) {
  if (plan.config.settings.empty()) {
    return Status::Ok();
  }
  Command command = ShowDataDirectory(plan.installation, "/");
  command.argv.insert(command.argv.end(), {"-c", "config_file=/dev/null"});
  for (const auto& [name, value] : plan.config.settings) {
    command.argv.insert(command.argv.end(), {"-c", std::string(name).append("=").append(value)});
  }
  const Result<Outcome> outcome = Run(command);
  if (outcome.ok() && !outcome.value().ok()) {
    return InvalidArgument("PostgreSQL does not accept a setting of --set")
        .WithDetail(OneLine(outcome.value().err));
  }
  return outcome.status();
}

// Without a writable one the server does not start.
Status CheckSocketDirectory(const std::string& list) {
  const bool one_path = list.starts_with('/') && list.find(',') == std::string::npos;
  if (one_path && Exists(list) && access(list.c_str(), W_OK | X_OK) != 0) {
    return InvalidArgument("the server's account may not write to --socket-directory " + list);
  }
  return Status::Ok();
}

}  // namespace

Status CheckInstallation(const Installation& installation) {
  for (const char* program : {"initdb", "pg_basebackup", "pg_controldata", "pg_ctl", "pg_rewind"}) {
    if (access(installation.Program(program).c_str(), X_OK) != 0) {
      return SystemErrorErrno("could not use program " + installation.Program(program))
          .WithHint("Install PostgreSQL's server and client programs, or give --bindir.");
    }
  }
  Command command;
  command.argv = {installation.Program("pg_config"), "--pkglibdir"};
  const Result<Outcome> libraries = Run(command);
  // Some distributions ship pg_config only with their development package.
  if (!libraries.ok() || !libraries.value().ok()) {
    return Status::Ok();
  }
  const fs::path library = fs::path(OneLine(libraries.value().out)) / "pgquorum.so";
  if (!Exists(library)) {
    return WrongState("pgquorum is not installed in " + library.parent_path().string())
        .WithHint("Install it for this PostgreSQL, or give another with --bindir.");
  }
  const Result<int> server = installation.MajorVersion();
  if (const int built = BuiltFor(library); server.ok() && built != 0 && built != server.value()) {
    return WrongState(library.string() + " is built for PostgreSQL " + std::to_string(built) +
                      ", not " + std::to_string(server.value()))
        .WithHint("Build and install it with: make install PG_CONFIG=" + command.argv[0]);
  }
  return server.status();
}

Status CheckMachine(const SetupPlan& plan, uint16_t own_port) {
  Status status = CheckDirectories(plan);
  if (status.ok()) {
    status = BorrowAccount(plan.account);
  }
  if (status.ok()) {
    status = CheckInstallation(plan.installation);
  }
  if (status.ok()) {
    status = CheckSettings(plan);
  }
  if (status.ok()) {
    status = CheckSocketDirectory(plan.config.socket_directory);
  }
  if (status.ok()) {
    status = CheckReachable(plan.node);
  }
  if (status.ok() && plan.node.listen.port != own_port) {
    status = CheckPortFree(plan.node.listen, "--listen");
  }
  return status.ok() ? CheckPortFree(plan.node.raft, "--raft") : status;
}

bool KnowsParameter(const Installation& installation, const std::string& name) {
  Command command = ShowDataDirectory(installation, "/");
  command.argv.insert(command.argv.end(), {"-c", "config_file=/dev/null", "-c", name + "="});
  const Result<Outcome> outcome = Run(command);
  return !outcome.ok() ||
         outcome.value().err.find("unrecognized configuration parameter") == std::string::npos;
}

Status CheckConfiguration(const Installation& installation, const ServerDirectory& directory) {
  const Result<Outcome> outcome = RunOrFail(ShowDataDirectory(installation, directory.config),
                                            "read the configuration of " + directory.data.string());
  std::error_code error;
  const std::string shown = outcome.ok() ? outcome.value().out : "";
  if (outcome.ok() && !fs::equivalent(shown.substr(0, shown.rfind('\n')), directory.data, error)) {
    return WrongState("data_directory in the configuration of " + directory.data.string() +
                      " names another directory")
        .WithDetail("It is " + OneLine(outcome.value().out) + ".")
        .WithHint("Remove that line, or give that directory as --data.");
  }
  return outcome.status();
}

Status CheckVersion(const Installation& installation, const std::string& version,
                    const std::string& whose) {
  const Result<int> server = installation.MajorVersion();
  if (!server.ok()) {
    return server.status();
  }
  if (const std::string own = std::to_string(server.value()); own != OneLine(version)) {
    return InvalidArgument(whose + " is of PostgreSQL " + OneLine(version))
        .WithDetail(installation.Program("postgres") + " is of PostgreSQL " + own + ".")
        .WithHint("Give the directory of that version's programs with --bindir.");
  }
  return Status::Ok();
}

}  // namespace pgquorum::cli
