#include "cli/setup/adoption.h"

#include <map>
#include <system_error>

#include <unistd.h>

#include "cli/config/configuration.h"
#include "cli/common/console.h"
#include "cli/setup/setup_checks.h"
#include "cli/common/single_user.h"

namespace pgquorum::cli {
namespace {

constexpr std::size_t kMaxNamed = 10;

std::string List(const std::vector<std::string>& names) {
  std::string list;
  for (std::size_t i = 0; i < names.size() && i < kMaxNamed; ++i) {
    list += (i == 0 ? "" : ", ") + OneLine(names[i]);
  }
  return names.size() <= kMaxNamed
             ? list
             : list + " and " + std::to_string(names.size() - kMaxNamed) + " more";
}

std::vector<fs::path> Entries(const fs::path& directory) {
  std::vector<fs::path> entries;
  std::error_code error;
  for (const auto& entry : fs::directory_iterator(directory, error)) {
    entries.push_back(entry.path());
  }
  return entries;
}

// One for each database and tablespace, named by the database's OID.
std::vector<fs::path> DatabaseDirectories(const fs::path& data) {
  std::vector<fs::path> directories = Entries(data / "base");
  const Result<std::string> version = ReadConfigFile(data / "PG_VERSION");
  const std::string prefix = "PG_" + OneLine(version.ok() ? version.value() : "") + "_";
  for (const fs::path& tablespace : Entries(data / "pg_tblspc")) {
    for (const fs::path& entry : Entries(tablespace)) {
      if (entry.filename().string().starts_with(prefix)) {
        const std::vector<fs::path> more = Entries(entry);
        directories.insert(directories.end(), more.begin(), more.end());
      }
    }
  }
  return directories;
}

// The files of unlogged tables that are not empty, by the OID of their database. Only an unlogged
// relation has an init fork, and only a table's is empty.
std::map<std::string, std::vector<std::string>> UnloggedFiles(const fs::path& data) {
  std::map<std::string, std::vector<std::string>> files;
  for (const fs::path& directory : DatabaseDirectories(data)) {
    for (const fs::path& entry : Entries(directory)) {
      const std::string& name = entry.native();
      std::error_code error;
      if (!name.ends_with("_init") || fs::file_size(entry, error) != 0) {
        continue;
      }
      const fs::path table = name.substr(0, name.rfind('_'));
      if (fs::file_size(table, error) != 0 && !error) {
        files[directory.filename()].push_back(table.lexically_relative(data));
      }
    }
  }
  return files;
}

// As database.schema.table. pgquorum's own table holds only statistics.
Result<std::vector<std::string>> UnloggedTables(const SingleUser& server, const std::string& oid) {
  Result<std::vector<std::string>> database =
      server.Query("template0", "SELECT datname FROM pg_database WHERE oid::text = '" + oid + "'");
  if (!database.ok() || database.value().empty()) {
    return database;
  }
  return server.Query(database.value()[0],
                      "SELECT format('%I.%s', current_database(), oid::regclass) FROM pg_class "
                      "WHERE relpersistence = 'u' AND relkind = 'r' AND pg_relation_size(oid) > 0 "
                      "AND relnamespace::regnamespace::text <> 'pgquorum_internal' ORDER BY 1");
}

void WarnOfSlots(const fs::path& data) {
  std::vector<std::string> slots;
  for (const fs::path& entry : Entries(data / "pg_replslot")) {
    slots.push_back(entry.filename());
  }
  if (!slots.empty()) {
    Warn("these replication slots hold WAL until they are used or dropped: " + List(slots));
  }
}

}  // namespace

Result<ExistingServer> OpenExistingServer(const Installation& installation, const fs::path& data) {
  const Result<ServerDirectory> found = FindServerDirectory(data);
  const Result<std::string> version =
      found.ok() ? ReadConfigFile(data / "PG_VERSION") : found.status();
  if (!version.ok()) {
    return version.status();
  }
  const ServerDirectory& directory = found.value();
  Status status = CheckVersion(installation, version.value(), "data directory " + data.string());
  if (status.ok()) {
    status = CheckConfiguration(installation, directory);
  }
  const Result<Configuration> configuration = status.ok() ? Configuration::Load(directory) : status;
  if (!configuration.ok()) {
    return configuration.status();
  }
  if (access(directory.config.c_str(), W_OK) != 0) {
    return SystemErrorErrno("could not change the files in " + directory.config.string())
        .WithHint("Let the server's account write there while the command runs.");
  }
  const Result<ControlData> control = ReadControlData(installation, data);
  if (!control.ok()) {
    return control.status();
  }
  Say("adopting data directory " + data.string() +
      (directory.separate_config() ? ", configuration in " + directory.config.string() : ""));
  WarnOfSlots(data);
  return ExistingServer{directory, control.value()};
}

Status CheckStopped(const fs::path& data) {
  if (const auto running = FindRunningServer(data)) {
    return WrongState("a server runs in " + data.string() + " (process " +
                      std::to_string(running->pid) + ")")
        .WithHint("Stop it first. `pgquorum node start` starts it as a member of the cluster.");
  }
  return Status::Ok();
}

Status CheckIsPrimary(const ExistingServer& server, bool running) {
  const fs::path& data = server.directory.data;
  if (Exists(data / "standby.signal") || Exists(data / "recovery.signal") ||
      Exists(data / "backup_label")) {
    return WrongState(data.string() + " is a standby or is being restored")
        .WithHint(
            "The first node of a cluster is made from a primary. Its standbys follow with "
            "`pgquorum cluster join --adopt`.");
  }
  if (!running && server.control.state != "shut down") {
    return WrongState("the server of " + data.string() + " was not shut down cleanly")
        .WithDetail("Its state is \"" + server.control.state + "\".")
        .WithHint("Start it as before, stop it with `pg_ctl stop -m fast`, and try again.");
  }
  return Status::Ok();
}

Status CheckIsStandby(const ExistingServer& server) {
  const fs::path& data = server.directory.data;
  if (!Exists(data / "standby.signal") || Exists(data / "recovery.signal")) {
    return WrongState(data.string() + " is not a standby")
        .WithDetail("It may hold commits that the cluster lacks.")
        .WithHint("Join with an empty data directory and without --adopt.");
  }
  if (server.control.state != "shut down in recovery" || Exists(data / "backup_label")) {
    return WrongState("the standby of " + data.string() + " was not shut down cleanly")
        .WithDetail("Its state is \"" + server.control.state + "\".")
        .WithHint("Start it as before, stop it with `pg_ctl stop -m fast`, and try again.");
  }
  return Status::Ok();
}

Status CheckUnloggedTables(const Installation& installation, const ExistingServer& server,
                           bool accepted, bool may_start) {
  const SingleUser single_user{installation, server.directory, server.control.limits};
  std::vector<std::string> tables;
  for (const auto& [database, files] : UnloggedFiles(server.directory.data)) {
    Result<std::vector<std::string>> names =
        may_start ? UnloggedTables(single_user, database) : files;
    const std::vector<std::string>& found = names.ok() ? names.value() : files;
    tables.insert(tables.end(), found.begin(), found.end());
  }
  if (tables.empty()) {
    return Status::Ok();
  }
  if (accepted) {
    Warn("every start of the node empties its unlogged tables: " + List(tables));
    return Status::Ok();
  }
  return WrongState("adoption would empty unlogged tables: " + List(tables))
      .WithDetail("A member starts in recovery, so every start and failover empties them.")
      .WithHint(
          "Keep their rows with ALTER TABLE ... SET LOGGED, or give --empty-unlogged-tables.");
}

}  // namespace pgquorum::cli
