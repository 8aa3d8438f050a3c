#include "cli/common/server.h"

#include <charconv>
#include <csignal>
#include <cstdlib>
#include <fstream>
#include <sstream>
#include <string_view>
#include <system_error>

#include <sys/stat.h>
#include <unistd.h>

#include "cli/common/console.h"
#include "cli/config/configuration.h"
#include "base/storage/files.h"

namespace pgquorum::cli {
namespace {

// What the programs print is read below, so it must not be translated.
const std::pair<std::string, std::string> kPlainLanguage = {"LC_ALL", "C"};

std::string FirstLine(const std::string& text) {
  return text.substr(0, text.find('\n'));
}

bool HasServer(const fs::path& bindir) {
  return access((bindir / "postgres").c_str(), X_OK) == 0;
}

std::optional<uint64_t> Number(std::string_view text) {
  uint64_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  return error == std::errc() && end == text.data() + text.size() ? std::optional(value)
                                                                  : std::nullopt;
}

// The value behind "Label:   value" in pg_controldata's output.
std::string ControlValue(const std::string& text, const std::string& label) {
  const std::size_t at = text.find("\n" + label + ":");
  const std::size_t begin =
      at == std::string::npos ? at : text.find_first_not_of(' ', at + label.size() + 2);
  return begin == std::string::npos ? "" : text.substr(begin, text.find('\n', begin) - begin);
}

// Patroni moves Debian's data_directory into an included file.
bool IsConfigurationOf(const fs::path& config_directory, const fs::path& data) {
  const std::optional<std::string> named =
      Configuration::LoadReadable(config_directory).Value("data_directory");
  return named && !named->empty() && Absolute(*named) == data;
}

}  // namespace

Result<int> Installation::MajorVersion() const {
  Command command;
  command.argv = {Program("postgres"), "--version"};
  const Result<Outcome> outcome = RunOrFail(command, "ask the server for its version");
  if (!outcome.ok()) {
    return outcome.status();
  }
  const std::string& said = outcome.value().out;  // "postgres (PostgreSQL) 15.4 (Debian …)"
  return atoi(said.c_str() + (said.find(')') + 1));
}

int MajorVersionOf(const fs::path& data) {
  int version = 0;
  std::ifstream(data / "PG_VERSION") >> version;
  return version;
}

Result<Installation> FindInstallation(const std::string& option) {
  if (!option.empty()) {
    Installation chosen{Absolute(option)};
    if (!HasServer(chosen.bindir)) {
      return InvalidArgument("there is no PostgreSQL server program in " + chosen.bindir.string())
          .WithHint("--bindir names the directory of postgres, initdb and pg_ctl.");
    }
    return chosen;
  }
  const fs::path beside = OwnProgram().parent_path();
  if (HasServer(beside)) {
    return Installation{beside};
  }
  Command query;
  query.argv = {"/bin/sh", "-c", "exec pg_config --bindir"};
  const Result<Outcome> answer = Run(query);
  if (answer.ok() && answer.value().ok() && HasServer(FirstLine(answer.value().out))) {
    return Installation{FirstLine(answer.value().out)};
  }
  for (const char* version : {"18", "17", "16", "15"}) {
    const fs::path debian = fs::path("/usr/lib/postgresql") / version;
    if (HasServer(debian / "bin") && Exists(debian / "lib/pgquorum.so")) {
      return Installation{debian / "bin"};
    }
  }
  return SystemError("found no PostgreSQL server on this machine")
      .WithHint("Give the directory of its programs with --bindir.");
}

Result<ServerDirectory> FindServerDirectory(const fs::path& data) {
  if (!Exists(data / "PG_VERSION")) {
    return InvalidArgument(data.string() + " is not a PostgreSQL data directory")
        .WithDetail("It has no file PG_VERSION.");
  }
  // Debian first: what a base backup brought along is not what its tools use.
  std::error_code error;
  for (const auto& version : fs::directory_iterator("/etc/postgresql", error)) {
    std::error_code inner;
    for (const auto& cluster : fs::directory_iterator(version.path(), inner)) {
      if (IsConfigurationOf(cluster.path(), data)) {
        return ServerDirectory{data, cluster.path()};
      }
    }
  }
  if (Exists(data / "postgresql.conf")) {
    return ServerDirectory{data, data};
  }
  return InvalidArgument("found no postgresql.conf for data directory " + data.string())
      .WithDetail("It is neither in the data directory nor below /etc/postgresql.");
}

Result<ServerDirectory> OpenAsOwner(const fs::path& data) {
  Result<ServerDirectory> directory = FindServerDirectory(data);
  if (!directory.ok()) {
    return directory;
  }
  const Result<Account> account = ServerAccount(data);
  if (!account.ok()) {
    return account.status();
  }
  if (Status s = BecomeAccount(account.value()); !s.ok()) {
    return s;
  }
  return directory;
}

Result<ControlData> ReadControlData(const Installation& installation, const fs::path& data) {
  Command command;
  command.argv = {installation.Program("pg_controldata"), data.string()};
  command.environment = {kPlainLanguage};
  Result<Outcome> outcome = RunOrFail(command, "read the control file of " + data.string());
  if (!outcome.ok()) {
    return outcome.status();
  }
  const std::string text = "\n" + outcome.value().out;
  ControlData control;
  control.state = ControlValue(text, "Database cluster state");
  const auto identifier = Number(ControlValue(text, "Database system identifier"));
  if (!identifier || control.state.empty()) {
    return SystemError("could not understand the control file of " + data.string());
  }
  control.system_identifier = *identifier;
  control.timeline = static_cast<uint32_t>(
      Number(ControlValue(text, "Latest checkpoint's TimeLineID")).value_or(0));
  control.wal_segment_bytes = Number(ControlValue(text, "Bytes per WAL segment")).value_or(0);
  control.checksums = ControlValue(text, "Data page checksum version") != "0";
  control.commit_timestamps = ControlValue(text, "track_commit_timestamp setting") == "on";
  for (const auto& [name, label] : {std::pair("max_connections", "max_connections"),
                                    std::pair("max_locks_per_transaction", "max_locks_per_xact"),
                                    std::pair("max_prepared_transactions", "max_prepared_xacts"),
                                    std::pair("max_wal_senders", "max_wal_senders"),
                                    std::pair("max_worker_processes", "max_worker_processes")}) {
    if (const auto value = Number(ControlValue(text, std::string(label) + " setting"))) {
      control.limits[name] = static_cast<long>(*value);
    }
  }
  return control;
}

bool ProcessLives(pid_t pid) {
  if (pid <= 0 || (kill(pid, 0) != 0 && errno == ESRCH)) {
    return false;
  }
  const Result<std::string> stat = identity::ReadFile("/proc/" + std::to_string(pid) + "/stat");
  if (!stat.ok()) {
    return false;
  }
  // The state follows the program's name, which is in parentheses and may hold any character.
  const std::size_t name_end = stat.value().rfind(')');
  return name_end != std::string::npos && stat.value().substr(name_end + 2, 1) != "Z";
}

namespace {

bool RunsAs(pid_t pid, uid_t account) {
  const Result<std::string> status = identity::ReadFile("/proc/" + std::to_string(pid) + "/status");
  return status.ok() &&
         status.value().find("\nUid:\t" + std::to_string(account) + "\t") != std::string::npos;
}

// After a boot, and in a copy of the directory, the number in postmaster.pid may be anybody's. A
// postmaster works in its data directory. Where that is hidden from us, the account decides, as it
// does for PostgreSQL.
bool IsServerOf(pid_t pid, const fs::path& data) {
  const std::string process = "/proc/" + std::to_string(pid);
  const Result<std::string> read = identity::ReadFile(process + "/cmdline");
  const std::string words = read.ok() ? read.value() : "";
  if (pid == getpid() || !(words.empty() || words.find("postgres") != std::string::npos ||
                           words.find("postmaster") != std::string::npos)) {
    return false;
  }
  std::error_code hidden;
  const bool works_there = fs::equivalent(process + "/cwd", data, hidden);
  struct stat directory = {};
  return hidden ? stat(data.c_str(), &directory) != 0 || RunsAs(pid, directory.st_uid)
                : works_there;
}

}  // namespace

pid_t StrangerInLockFile(const fs::path& data) {
  const Result<std::string> text = identity::ReadFile(data / "postmaster.pid");
  const auto pid = static_cast<pid_t>(Number(FirstLine(text.ok() ? text.value() : "")).value_or(0));
  return ProcessLives(pid) && RunsAs(pid, geteuid()) && !IsServerOf(pid, data) ? pid : 0;
}

std::optional<RunningServer> FindRunningServer(const fs::path& data) {
  const Result<std::string> text = identity::ReadFile(data / "postmaster.pid");
  if (!text.ok()) {
    return std::nullopt;
  }
  // Line by line: pid, data directory, start time, port, socket directory, first address, …
  std::vector<std::string> lines;
  std::istringstream in(text.value());
  for (std::string line; std::getline(in, line);) {
    lines.push_back(line);
  }
  lines.resize(6);
  RunningServer server;
  server.pid = static_cast<pid_t>(Number(lines[0]).value_or(0));
  server.port = static_cast<uint16_t>(Number(lines[3]).value_or(0));
  server.socket_directory = lines[4];
  server.listen_host = lines[5];
  if (!ProcessLives(server.pid) || !IsServerOf(server.pid, data)) {
    return std::nullopt;
  }
  return server;
}

}  // namespace pgquorum::cli
