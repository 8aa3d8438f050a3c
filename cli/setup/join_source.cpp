#include "cli/setup/join_source.h"

#include <algorithm>
#include <cstdlib>

#include "base/text_codes.h"
#include "cli/common/await.h"
#include "cli/config/config_text.h"
#include "cli/config/configuration.h"
#include "cli/common/console.h"
#include "cli/common/copy_progress.h"
#include "cli/setup/setup_checks.h"
#include "cli/setup/setup_directories.h"
#include "cli/common/sql.h"
#include "base/storage/files.h"
#include "cluster/identity/member_host.h"
#include "cluster/identity/member_keys.h"

namespace pgquorum::cli {
namespace {

constexpr const char* kMainFiles[] = {"postgresql.conf", "pg_hba.conf", "pg_ident.conf"};

std::string Address(const identity::Endpoint& endpoint) {
  return "host=" + QuoteConninfo(endpoint.host) + " port=" + std::to_string(endpoint.port);
}

// A cluster that has not recorded the primary's key is verified by its authority alone.
std::string VerifiedAddress(const fs::path& pki, const identity::Peer& primary) {
  const std::string anchor = identity::TrustAnchorPath(pki.string(), primary.name);
  if (!Exists(anchor)) {
    return Address(primary.listen) + " sslrootcert=" + QuoteConninfo((pki / "ca.crt").string());
  }
  const identity::MemberHost target = identity::HostForMember(primary.name, primary.listen.host);
  return Address({target.host, primary.listen.port}) +
         " hostaddr=" + QuoteConninfo(target.hostaddr) +
         " sslsni=1 sslrootcert=" + QuoteConninfo(anchor);
}

// Its options win over the server's configuration and over defaults of databases and roles.
std::string Conninfo(const SetupPlan& plan, const identity::Peer& primary) {
  const fs::path pki = plan.state / identity::kPkiDirectory;
  return pinned::kNamedServer + VerifiedAddress(pki, primary) + " user=" + kReplicatorRole +
         " dbname=" + kServiceDatabase + " sslmode=verify-ca" +
         " sslcert=" + QuoteConninfo((pki / "node.crt").string()) +
         " sslkey=" + QuoteConninfo((pki / "node.key").string()) +
         " connect_timeout=10 client_encoding=SQL_ASCII" + OwnLoginOptions() +
         " application_name=" + QuoteConninfo(plan.node.node_name + ".join");
}

// pg_basebackup writes only into empty directories.
Status StageTablespaces(const SetupPlan& plan, const identity::Peer& primary, Command& command) {
  Result<Connection> source = Connection::Open(Conninfo(plan, primary));
  for (const auto& [oid, location] : plan.tablespaces) {
    const Result<Rows> rows =
        source.ok()
            ? source.value().Query(
                  "SELECT replace(pg_tablespace_location(oid), '=', chr(92) || '=') || '=' || "
                  "replace($2, '=', chr(92) || '=') AS mapping FROM pg_tablespace WHERE oid = $1",
                  {oid, fs::path(location) / kStagedTablespace})
            : source.status();
    if (!rows.ok()) {
      return rows.status();
    }
    if (!rows.value().values.empty()) {
      command.argv.push_back("--tablespace-mapping=" + rows.value().Text(0, "mapping"));
    }
  }
  return Status::Ok();
}

Status UnstageTablespace(const fs::path& link, const fs::path& location) try {
  if (!Exists(location / kStagedTablespace)) {
    return Status::Ok();
  }
  for (const auto& entry : fs::directory_iterator(location / kStagedTablespace)) {
    fs::rename(entry, location / entry.path().filename());
  }
  fs::remove(location / kStagedTablespace);
  fs::remove(link);
  fs::create_directory_symlink(location, link);
  const Status synced = identity::SyncDirectory(location);
  return synced.ok() ? identity::SyncDirectory(link.parent_path()) : synced;
} catch (const fs::filesystem_error& error) {
  return SystemError(error.what());
}

// What the base backup has brought along, or else PostgreSQL's defaults.
Result<SourceFiles> FilesOfCopy(const fs::path& data) {
  SourceFiles files{data / kMainFiles[0], data / kMainFiles[1], data / kMainFiles[2], {}, {}};
  for (const fs::path& file : {files.config_file, files.hba_file, files.ident_file}) {
    const Result<std::string> text = ReadConfigFile(file);
    if (!text.ok()) {
      return text.status();
    }
    (file == files.config_file ? files.settings : files.authentication)[file] = text.value();
    if (!Exists(file)) {
      Warn("the copy holds no " + file.filename().string() +
           ": this node gets PostgreSQL's defaults. Copy the primary's lines into it");
    }
  }
  if (!Exists(files.hba_file)) {
    files.authentication[files.hba_file] =
        "local all all peer\nhost all all 127.0.0.1/32 scram-sha-256\n"
        "host all all ::1/128 scram-sha-256\n";
  }
  return files;
}

// Creates a directory and its parents.
Status MakeDirectories(const fs::path& directory, UndoLog& undo) {
  if (Exists(directory)) {
    return Status::Ok();
  }
  const Status parents = MakeDirectories(directory.parent_path(), undo);
  undo.Add([directory] {
    RemoveQuietly(directory, true);
    return Status::Ok();
  });
  return parents.ok() ? identity::MakeDirectory(directory) : parents;
}

// This machine has a configuration directory of Debian's. The primary's three main files replace
// the ones there, which are kept under another name. The lines that Debian's tools need stay, and
// so do included files.
Status MergeIntoOwnDirectory(const ServerDirectory& directory, CarriedFiles& carried) {
  const Result<Configuration> own = Configuration::Load(directory);
  if (!own.ok()) {
    return own.status();
  }
  std::string& text = carried.files[kMainFiles[0]];
  text += "\nhba_file = " + QuoteSetting((directory.config / kMainFiles[1]).string()) + "\n" +
          "ident_file = " + QuoteSetting((directory.config / kMainFiles[2]).string()) + "\n";
  for (const char* name :
       {"data_directory", "external_pid_file", "cluster_name", "unix_socket_directories"}) {
    if (const std::optional<std::string> value = own.value().Value(name)) {
      text += std::string(name) + " = " + QuoteSetting(*value) + "\n";
    }
  }
  std::erase_if(carried.files, [&](const auto& file) {
    return std::count(std::begin(kMainFiles), std::end(kMainFiles), file.first) == 0 &&
           Exists(directory.config / file.first);
  });
  for (const std::string name : kMainFiles) {
    const Result<std::string> old = ReadConfigFile(directory.config / name);
    // One place only: the copy's own would be the primary's, unchanged.
    if (Status s = old.ok() ? identity::RemoveFileDurably(directory.data / name) : old.status();
        !s.ok()) {
      return s;
    }
    carried.files[name + ".before-join"] = old.value();
  }
  Say("the former files of " + directory.config.string() + " are kept as *.before-join");
  return Status::Ok();
}

}  // namespace

Status RemoveFileLocations(const fs::path& auto_conf) {
  Result<std::string> text = ReadConfigFile(auto_conf);
  bool changed = false;
  for (const char* name : kFileLocations) {
    changed = (text.ok() && RemoveSetting(text.value(), name)) || changed;
  }
  return changed ? WriteFile(auto_conf, text.value()) : text.status();
}

std::optional<SourceFiles> FetchFiles(Connection& connection) {
  const Result<Rows> rows = connection.Query(
      "SELECT setting, path, encode(content, 'hex') FROM system.configuration_files()");
  if (!rows.ok()) {
    Say("could not read the primary's configuration files: " + rows.status().message());
    return std::nullopt;
  }
  SourceFiles files;
  for (const auto& row : rows.value().values) {
    const fs::path path = (fs::path("/") / row[1].value_or("")).lexically_normal();
    files.Add(row[0].value_or(""), path, FromHex(row[2].value_or("")).value_or(""));
  }
  return files;
}

Status AwaitLogin(const SetupPlan& plan, const identity::Peer& primary) {
  Status login;
  AwaitUntil(After(std::chrono::seconds(10)), std::chrono::milliseconds(100), [&] {
    login = Connection::Open(Conninfo(plan, primary)).status();
    return login.ok();
  });
  return login;
}

Result<SourceFacts> AskSource(const SetupPlan& plan, const identity::Peer& primary) {
  SourceFacts facts;
  Result<Connection> connection = Connection::Open(Conninfo(plan, primary));
  const Result<Rows> rows =
      connection.ok()
          ? connection.value().Query(
                "SELECT name, setting FROM pg_settings WHERE name IN ('server_version_num', "
                "'max_connections', 'max_locks_per_transaction', 'max_prepared_transactions', "
                "'max_wal_senders', 'max_worker_processes')")
          : connection.status();
  // A base backup needs no database, and may work where this does not.
  if (!rows.ok()) {
    Warn("could not read the settings of " + primary.name + ": " + rows.status().ToString());
    return facts;
  }
  for (const auto& row : rows.value().values) {
    facts.limits[row[0].value_or("")] = std::strtol(row[1].value_or("").c_str(), nullptr, 10);
  }
  const std::string version = std::to_string(facts.limits["server_version_num"] / 10000);
  facts.limits.erase("server_version_num");
  if (Status s = CheckVersion(plan.installation, version, "node " + primary.name); !s.ok()) {
    return WrongState(s.message()).WithDetail(s.detail()).WithHint(s.hint());
  }
  if (!plan.adopting) {
    facts.files = FetchFiles(connection.value());
  }
  return facts;
}

Status CopyData(const SetupPlan& plan, const identity::Peer& primary) {
  Say("copying the data of " + primary.name + " (" + primary.listen.Format() + ")");
  Command command;
  command.argv = {plan.installation.Program("pg_basebackup"), "--dbname=" + Conninfo(plan, primary),
                  "--wal-method=stream", "--checkpoint=fast", "--no-password"};
  // It drops the empty options of its connection string, which would let PGHOSTADDR count.
  command.environment = ConninfoEnvironment(pinned::kNamedServer);
  CopyProgress progress(plan.node.node_name + ".join");
  if (CopyProgress::Wanted()) {
    progress.AddSource(Connection::Open(Conninfo(plan, primary)));
    command.while_waiting = [&progress] { progress.Update(); };
  }
  Status status =
      plan.tablespaces.empty() ? Status::Ok() : StageTablespaces(plan, primary, command);
  status =
      status.ok() ? FillDataDirectory(plan, command, "copy the data of " + primary.name) : status;
  for (const auto& [oid, location] : plan.tablespaces) {
    status = status.ok() ? UnstageTablespace(plan.data / "pg_tblspc" / oid, location) : status;
  }
  return status;
}

Status RefreshSettings(const SetupPlan& plan, const identity::Peer& primary) {
  Result<Connection> connection = Connection::Open(Conninfo(plan, primary));
  const Result<Rows> files =
      connection.ok() ? connection.value().Query(
                            "SELECT name, encode(pg_read_binary_file(name), 'hex') FROM "
                            "pg_ls_dir('.', false, false) name "
                            "WHERE name IN ('postgresql.auto.conf', 'pgquorum.parameters.conf')")
                      : connection.status();
  Status status = files.status();
  for (std::size_t i = 0; status.ok() && i < files.value().values.size(); ++i) {
    status = WriteFile(plan.data / fs::path(files.value().Text(i, "name")).filename(),
                       FromHex(files.value().Text(i, "encode")).value_or(""));
  }
  return status;
}

Result<ServerDirectory> InstallConfiguration(const fs::path& data, const SourceFacts& source,
                                             UndoLog& undo) {
  // The primary's: whom it follows and waits for is not for this node.
  Status status = identity::RemoveFileDurably(data / identity::kNodeConfigFile);
  if (status.ok()) {
    status = RemoveFileLocations(data / "postgresql.auto.conf");
  }
  const Result<ServerDirectory> found = FindServerDirectory(data);
  const ServerDirectory directory = found.ok() ? found.value() : ServerDirectory{data, data};
  if (status.ok() && !source.files && directory.separate_config()) {
    Warn("this node keeps the configuration in " + directory.config.string() +
         ". Compare it with the primary's");
    return directory;
  }
  const Result<SourceFiles> files = !status.ok()   ? status
                                    : source.files ? *source.files
                                                   : FilesOfCopy(data);
  if (!files.ok()) {
    return files.status();
  }
  CarriedFiles carried = CarryConfiguration(files.value(), Exists);
  if (directory.separate_config()) {
    status = MergeIntoOwnDirectory(directory, carried);
  }
  for (const fs::path& name : carried.directories) {
    status = status.ok() ? MakeDirectories(directory.config / name, undo) : status;
  }
  for (const auto& [name, text] : carried.files) {
    const fs::path file = directory.config / name;
    status = status.ok() ? MakeDirectories(file.parent_path(), undo) : status;
    status = status.ok() ? undo.Write(file, text) : status;
  }
  return status.ok() ? Result<ServerDirectory>(directory) : status;
}

bool PostgresAnswersAt(const identity::Endpoint& endpoint) {
  const PGPing answer =
      PQping((pinned::kNamedServer + Address(endpoint) + " connect_timeout=2").c_str());
  return answer == PQPING_OK || answer == PQPING_REJECT;
}

}  // namespace pgquorum::cli
