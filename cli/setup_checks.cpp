#include "cli/setup_checks.h"

#include <cerrno>
#include <system_error>

#include <netdb.h>
#include <sys/socket.h>
#include <unistd.h>

#include "cli/console.h"
#include "cli/setup_directories.h"

namespace pgquorum::cli {
namespace {

// An address that is not up yet is no error: the server may be started later, or elsewhere.
Status CheckPortFree(const identity::Endpoint& endpoint, const std::string& option) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* list = nullptr;
  if (getaddrinfo(endpoint.host.c_str(), std::to_string(endpoint.port).c_str(), &hints, &list) !=
      0) {
    Warn("the host of " + option + ", \"" + endpoint.host + "\", is unknown on this machine");
    return Status::Ok();
  }
  const int fd = socket(list->ai_family, list->ai_socktype | SOCK_CLOEXEC, list->ai_protocol);
  const int on = 1;
  setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  const int error = bind(fd, list->ai_addr, list->ai_addrlen) == 0 ? 0 : errno;
  close(fd);
  freeaddrinfo(list);
  if (error == EADDRNOTAVAIL) {
    Warn("the host of " + option + ", \"" + endpoint.host + "\", is no address of this machine");
  }
  return error != EADDRINUSE
             ? Status::Ok()
             : WrongState("address " + endpoint.Format() + " of " + option + " is in use")
                   .WithHint("Stop the program that listens there, or choose another port.");
}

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
  if (libraries.ok() && libraries.value().ok() &&
      !Exists(fs::path(OneLine(libraries.value().out)) / "pgquorum.so")) {
    return WrongState("pgquorum is not installed in " + OneLine(libraries.value().out))
        .WithHint("Install it for this PostgreSQL, or give another with --bindir.");
  }
  return Status::Ok();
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
  if (status.ok() && plan.node.listen.port != own_port) {
    status = CheckPortFree(plan.node.listen, "--listen");
  }
  return status.ok() ? CheckPortFree(plan.node.raft, "--raft") : status;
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
  Command command;
  command.argv = {installation.Program("postgres"), "--version"};
  const Result<Outcome> outcome = RunOrFail(command, "ask the server for its version");
  if (!outcome.ok()) {
    return outcome.status();
  }
  const std::string wanted = OneLine(version);
  const std::string& said = outcome.value().out;  // "postgres (PostgreSQL) 15.4 (Debian …)"
  const std::size_t at = said.find(") ");
  if (at == std::string::npos || said.compare(at + 2, wanted.size() + 1, wanted + ".") != 0) {
    return InvalidArgument(whose + " is of PostgreSQL " + wanted)
        .WithDetail("The server program is: " + OneLine(said))
        .WithHint("Give the directory of that version's programs with --bindir.");
  }
  return Status::Ok();
}

}  // namespace pgquorum::cli
