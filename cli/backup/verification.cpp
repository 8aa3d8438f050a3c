// The jobs that verify a backup.
#include "cli/backup/restored_server.h"
#include "cli/backup/work.h"
#include "cli/config/config_text.h"
#include "cli/common/console.h"
#include "cli/common/sql.h"
#include "backup/pgbackrest_output.h"

namespace pgquorum::cli {
namespace {

constexpr char kVerifierRole[] = "pgquorum_verifier";

Result<backup::BackupSet> VerifiedBackup(const Work& work, const Result<backup::Catalog>& catalog) {
  if (!catalog.ok()) {
    return catalog.status();
  }
  const backup::BackupSet* found = catalog.value().Find(work.order.job.backup);
  if (found == nullptr || !found->restorable()) {
    return WrongState("the repository lacks backup " + work.order.job.backup +
                      (found == nullptr ? "" : "'s files or WAL"));
  }
  return *found;
}

// pg_amcheck leaves them out.
Status CheckFusionTables(const AuxiliaryServer& server) {
  const auto ask = [&](const std::string& database, const char* query) -> Result<Rows> {
    Result<Connection> connection =
        Connection::Open("host=" + QuoteConninfo(server.socket_directory().string()) +
                         " port=" + backup::kAuxiliaryPort + " user=" + kVerifierRole +
                         " dbname=" + QuoteConninfo(database) + OwnLoginOptions());
    const Result<Rows> installed =
        connection.ok() ? connection.value().Query(
                              "SELECT FROM pg_catalog.pg_extension WHERE extname = 'pgquorum'")
                        : connection.status();
    return !installed.ok() || installed.value().values.empty() ? installed
                                                               : connection.value().Query(query);
  };
  const Result<Rows> databases =
      ask("postgres",
          "SELECT datname FROM pg_catalog.pg_database WHERE datallowconn AND datconnlimit <> -2");
  for (std::size_t i = 0; databases.ok() && i < databases.value().values.size(); ++i) {
    // A transaction that the cut has aborted may have left segments without a table.
    const Result<Rows> found =
        ask(databases.value().Text(i, "datname"),
            "SELECT * FROM system.fusion_check() WHERE relation IS NOT NULL LIMIT 1");
    if (!found.ok() || !found.value().values.empty()) {
      return found.ok() ? Status::Error(kDataCorrupted, found.value().Text(0, "relation") + ": " +
                                                            found.value().Text(0, "problem"))
                        : found.status();
    }
  }
  return databases.status();
}

Status CheckCopy(const Work& work, AuxiliaryServer& server) {
  const Result<ControlData> control = ReadControlData(work.installation, work.copy());
  Status status = control.status();
  if (status.ok() && control.value().checksums) {
    work.Progress("checking pages");
    Command checksums;
    checksums.argv = {work.installation.Program("pg_checksums"), "--check", work.copy()};
    status = RunOrFail(checksums, "verify the pages of the restored copy").status();
  }
  work.Progress("checking tables and indexes");
  if (status.ok()) {
    status = server.single_user().Run(
        "template0", {std::string("CREATE ROLE ") + kVerifierRole + " LOGIN SUPERUSER"});
  }
  // In any other schema, a user's function could fit the calls of pg_amcheck better.
  status =
      status.ok()
          ? server.RunInEachDatabase({"CREATE EXTENSION IF NOT EXISTS amcheck SCHEMA pg_catalog",
                                      "ALTER EXTENSION amcheck SET SCHEMA pg_catalog"})
          : status;
  status = status.ok() ? server.Serve({}) : status;
  status = status.ok() && server.has_fusion() ? CheckFusionTables(server) : status;
  if (!status.ok()) {
    return status;
  }
  Command amcheck;
  amcheck.argv = {work.installation.Program("pg_amcheck"),
                  "--all",
                  "--jobs=" + std::to_string(work.order.workers),
                  "--host=" + server.socket_directory().string(),
                  std::string("--port=") + backup::kAuxiliaryPort,
                  std::string("--username=") + kVerifierRole};
  const pinned::LoginOptions options(pinned::kUndisturbed |
                                     pinned::LimitsOfVersion(MajorVersionOf(work.copy())));
  amcheck.environment = {{"PGOPTIONS", options.c_str()}};
  return RunOrFail(amcheck, "verify the tables and indexes of the restored copy").status();
}

// The rest of a real restore, and a commit under the restored configuration. Single-user mode loads
// its libraries, but opens no port and starts no worker.
Status CheckFirstWrite(const Work& work, AuxiliaryServer& server) {
  work.Progress("writing");
  Status status = server.Stop();
  status = status.ok() ? MakeOrdinaryServer(server, work.place()) : status;
  status = status.ok() ? CheckRestoredConfiguration(work.installation, work.copy()) : status;
  SingleUser restored = server.single_user();
  restored.directory.config = work.copy();
  // The member beside it needs the memory.
  restored.limits.insert({{"shared_buffers", 1024}, {"huge_pages", 0}, {"fsync", 0}});
  return status.ok() ? restored.Run("template0", {std::string("DROP ROLE ") + kVerifierRole})
                     : status;
}

}  // namespace

Status VerifyChecksums(const Work& work) {
  work.Progress("checking files");
  const Result<backup::Catalog> catalog = work.ReadCatalog();
  const Status present = VerifiedBackup(work, catalog).status();
  const Result<std::string> output =
      present.ok() ? work.repository.Call({"verify", "--output=text", "--verbose",
                                           "--process-max=" + std::to_string(work.order.workers)},
                                          "verify the repository")
                   : present;
  if (!output.ok()) {
    return output.status();
  }
  if (const std::string findings = backup::VerifyFindings(output.value()); !findings.empty()) {
    return Status::Error(kDataCorrupted, findings);
  }
  if (!catalog.value().damaged.empty()) {
    return Status::Error(kDataCorrupted,
                         "files of backup " + *catalog.value().damaged.begin() + " are missing");
  }
  // pgBackRest does not miss a segment between two backups.
  const backup::BackupSet& newest = *RecoveryWindows(catalog.value().backups).back().last;
  return newest.wal_open ? Status::Ok()
                         : Status::Error(kDataCorrupted, "the archive has a gap at " +
                                                             failover::ToString(newest.wal_end));
}

Status VerifyByRestore(const Work& work) {
  work.Progress("starting");
  const Result<backup::Catalog> catalog = work.ReadCatalog();
  const Result<backup::BackupSet> found = VerifiedBackup(work, catalog);
  if (!found.ok()) {
    return found.status();
  }
  const std::string& label = found.value().label;
  backup::Target target;
  target.base = label;
  if (RecoveryWindows(catalog.value().backups).back().last->label != label) {
    target.kind = backup::Target::Kind::kBackup;
    target.text = label;
  }
  Result<Recovery> recovery = Recovery::Plan(work.repository, catalog.value(), target);
  AuxiliaryServer server(work.installation, work.copy(), work.repository.scratch());
  Status status = recovery.ok() ? work.RecoverCopy(recovery.value(), server) : recovery.status();
  status = status.ok() ? CheckCopy(work, server) : status;
  status = status.ok() ? CheckFirstWrite(work, server) : status;
  // An empty value removes the note of an earlier success.
  const std::string note = std::string("--annotation=") + backup::kVerifiedNote + "=" +
                           (status.ok() ? std::to_string(NowMicroseconds()) : "");
  Status noted =
      work.repository.Call({"annotate", "--set=" + label, note}, "mark the backup").status();
  noted = noted.ok() ? work.ReadCatalog().status() : noted;
  return status.ok() ? noted : status;
}

}  // namespace pgquorum::cli
