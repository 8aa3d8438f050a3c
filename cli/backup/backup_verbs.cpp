// pgquorum backup: through a member, or straight from a repository when no cluster is left.
#include "base/utc_time.h"
#include "cli/common/await.h"
#include "cli/backup/backup_file.h"
#include "cli/backup/progress_line.h"
#include "cli/backup/recovery.h"
#include "cli/backup/scratch.h"
#include "cli/backup/verbs.h"
#include "cli/common/nodes.h"
#include "backup/retention.h"

namespace pgquorum::cli {
namespace {

using RepositoryReport = std::function<Result<Rows>(const PgBackRest&, const backup::Catalog&)>;
constexpr Oid kTextColumn = 25;
constexpr Oid kBigintColumn = 20;
constexpr Oid kBooleanColumn = 16;

// A failover interrupts the connection, but not the job.
Result<Rows> AwaitJob(const Arguments& arguments, Result<Connection> connection,
                      const std::string& id) {
  constexpr std::chrono::seconds kOutageTimeout(60);
  ProgressLine line;
  for (SteadyTime deadline = After(kOutageTimeout);; Pause(std::chrono::milliseconds(200))) {
    Result<Rows> job = connection.ok()
                           ? AskMember(connection.value(),
                                       "SELECT * FROM system.backup_jobs WHERE job_id = $1", {id})
                           : connection.status();
    if (!job.ok() || job.value().values.empty()) {
      if (std::chrono::steady_clock::now() > deadline ||
          (!job.ok() && !SessionEnded(job.status()))) {
        return (job.ok() ? WrongState("job " + id + " is not listed") : job.status())
            .WithHint("The job may go on: see pgquorum backup jobs.");
      }
      connection = arguments.Connect();
      continue;
    }
    deadline = After(kOutageTimeout);
    const std::string state = job.value().Text(0, "state");
    if (state != "queued" && state != "running") {
      return job;
    }
    if (const std::string phase = job.value().Text(0, "phase");
        !phase.empty() || state == "queued") {
      line.Show(phase.empty() ? state : phase,
                static_cast<uint32_t>(std::stoul("0" + job.value().Text(0, "percent"))));
    }
  }
}

Result<Output> RunBackupJob(const Arguments& arguments, const std::string& call,
                            const std::vector<std::string>& parameters) {
  Result<Connection> connection = arguments.Connect();
  const Result<Rows> queued =
      connection.ok() ? AskMember(connection.value(), "SELECT " + call + " AS id", parameters)
                      : connection.status();
  if (!queued.ok()) {
    return queued.status();
  }
  const std::string id = queued.value().Text(0, "id");
  if (arguments["no_wait"].flag) {
    return Message("queued job " + id, {{"job_id", std::stoll(id)}});
  }
  const Result<Rows> job = AwaitJob(arguments, std::move(connection), id);
  if (!job.ok()) {
    return job.status();
  }
  const auto column = [&job](const char* name) { return job.value().Text(0, name); };
  if (column("state") != "succeeded") {
    return SystemError("job " + id + " " +
                       (column("state") == "failed" ? "failed" : "was cancelled"))
        .WithDetail(column("error"));
  }
  return Message(column("kind") + " succeeded: " + column("label"), ToJson(job.value())[0]);
}

Result<Output> TakeFullBackup(const Arguments& arguments) {
  return arguments["output"].given ? ExportBackup(arguments, std::nullopt)
                                   : RunBackupJob(arguments, "system.backup('full')", {});
}

Result<Output> TakeDifferentialBackup(const Arguments& arguments) {
  return RunBackupJob(arguments, "system.backup('differential')", {});
}

Result<Output> TakeIncrementalBackup(const Arguments& arguments) {
  if (arguments["output"].given && !arguments["base"].given) {
    return InvalidArgument("--output needs --base, the file of an earlier backup");
  }
  return arguments["output"].given ? ExportBackup(arguments, arguments["base"].text)
                                   : RunBackupJob(arguments, "system.backup('incremental')", {});
}

std::optional<std::string> UtcText(int64_t unix_us) {
  const std::string text = UtcTime(unix_us).Text();
  return unix_us == 0 ? std::nullopt : std::optional(text.substr(0, text.find('.')) + "+00");
}

Result<Rows> BackupsOf(const PgBackRest& /*repository*/, const backup::Catalog& catalog) {
  Rows rows = {{"label", "kind", "finished_at", "stop_lsn", "database_bytes", "stored_bytes",
                "restorable", "verified_at"},
               {kTextColumn, kTextColumn, kTextColumn, kTextColumn, kBigintColumn, kBigintColumn,
                kBooleanColumn, kTextColumn},
               {},
               ""};
  for (const backup::BackupSet& set : catalog.backups) {
    rows.values.push_back({set.label, NameOf(set.kind), UtcText(set.finished_us),
                           failover::ToString(set.stop), std::to_string(set.database_bytes),
                           std::to_string(set.stored_bytes), set.restorable() ? "t" : "f",
                           UtcText(set.verified_us)});
  }
  return rows;
}

Result<Rows> WindowsOf(const PgBackRest& /*repository*/, const backup::Catalog& catalog) {
  Rows rows = {{"first_backup", "start_time", "start_lsn", "end_lsn", "is_open"},
               {kTextColumn, kTextColumn, kTextColumn, kTextColumn, kBooleanColumn},
               {},
               ""};
  for (const backup::RecoveryWindow& window : RecoveryWindows(catalog.backups)) {
    rows.values.push_back(
        {window.first->label, UtcText(window.first->finished_us + backup::kSecondUs),
         failover::ToString(window.first->stop), failover::ToString(window.last->wal_end),
         window.last->wal_open ? "t" : "f"});
  }
  return rows;
}

Result<Rows> PinsOf(const PgBackRest& repository, const backup::Catalog& catalog) {
  const auto stored = repository.ReadDescription(catalog, kEndOfTime);
  if (!stored.ok()) {
    return stored.status();
  }
  Rows rows = {{"name", "lsn", "created_at"}, {kTextColumn, kTextColumn, kTextColumn}, {}, ""};
  const backup::ClusterDescription description =
      stored.value().value_or(backup::ClusterDescription());
  for (const auto& [name, pin] : description.pins) {
    rows.values.push_back({name, failover::ToString(pin.lsn), UtcText(pin.created_us)});
  }
  return rows;
}

Result<Rows> TransactionsOf(const Arguments& arguments, const PgBackRest& repository,
                            const backup::Catalog& catalog) {
  using Kind = backup::WalEvent::Kind;
  Status status;
  Rows rows = {{"time", "xid", "lsn", "dropped_files", "restore_point"},
               {kTextColumn, kBigintColumn, kTextColumn, kBigintColumn, kTextColumn},
               {},
               ""};
  const auto wants_more = [&] {
    return rows.values.size() < static_cast<std::size_t>(arguments["limit"].number);
  };
  const auto visit = [&](const backup::WalEvent& event) {
    const std::string lsn = failover::ToString(event.lsn);
    if (event.kind == Kind::kCommit && (event.dropped_files != 0 || !arguments["drops"].flag)) {
      rows.values.push_back({UtcTime(event.time_us).Text() + "+00",
                             std::to_string(event.xid),
                             lsn,
                             std::to_string(event.dropped_files),
                             {}});
    } else if (event.kind == Kind::kRestorePoint && !arguments["drops"].flag) {
      rows.values.push_back({{}, {}, lsn, {}, event.name});
    }
    return wants_more();
  };
  const std::vector<backup::RecoveryWindow> windows = RecoveryWindows(catalog.backups);
  for (auto window = windows.rbegin(); window != windows.rend() && status.ok() && wants_more();
       ++window) {
    status = ScanBackwards(catalog, ArchiveReader(repository, catalog), window->first->stop,
                           window->last->wal_end, visit);
  }
  return status.ok() ? Result<Rows>(rows) : status;
}

Result<Rows> AskRepository(const Arguments& arguments, const RepositoryReport& report) {
  std::error_code error;
  const Result<Secrets> secrets = Secrets::OfOption(arguments["secrets"].text);
  const Result<Scratch> scratch =
      secrets.ok() ? Scratch::Create(fs::temp_directory_path(error)) : secrets.status();
  CatchInterrupts();
  const Result<PgBackRest> repository =
      scratch.ok() ? PgBackRest::Open(arguments["repository"].text, arguments["stanza"].text,
                                      secrets.value(), scratch.value().path())
                   : scratch.status();
  const Result<backup::Catalog> catalog =
      repository.ok() ? repository.value().ReadCatalog() : repository.status();
  return catalog.ok() ? report(repository.value(), catalog.value()) : catalog.status();
}

Result<Output> AsTable(const Result<Rows>& rows) {
  return rows.ok() ? Result<Output>(Output(FormatRows(rows.value()), ToJson(rows.value())))
                   : rows.status();
}

Handler ViewOrRepository(const char* query, const RepositoryReport& report) {
  return [=](const Arguments& arguments) {
    if (arguments["repository"].given) {
      return AsTable(AskRepository(arguments, report));
    }
    Result<Connection> connection = arguments.Connect();
    return AsTable(connection.ok() ? AskMember(connection.value(), query) : connection.status());
  };
}

Result<Output> ShowBackupStatus(const Arguments& arguments) {
  Result<Connection> connection = arguments.Connect();
  const Result<Rows> rows = connection.ok()
                                ? AskMember(connection.value(), "TABLE system.backup_status")
                                : connection.status();
  if (!rows.ok() || rows.value().values.empty()) {
    return rows.ok() ? Result<Output>(
                           Output("backups are not configured\n", Json::object(), kExitUnhealthy))
                     : rows.status();
  }
  std::string text;
  for (const std::string& column : rows.value().columns) {
    const std::string value = rows.value().Text(0, column);
    text += value.empty() ? "" : column + ": " + OneLine(value) + "\n";
  }
  return Output(text, ToJson(rows.value())[0],
                rows.value().Text(0, "status") == "failing" ? kExitUnhealthy : kExitOk);
}

Result<Output> Mine(const Arguments& arguments) {
  return AsTable(
      AskRepository(arguments, [&](const PgBackRest& repository, const backup::Catalog& catalog) {
        return TransactionsOf(arguments, repository, catalog);
      }));
}

}  // namespace

std::vector<Parameter> RepositoryParameters() {
  return {
      TextParameter("--repository", "Path or s3:// URL of a backup repository"),
      TextParameter("--stanza", "The cluster in it, if it has several").Needs("--repository"),
      TextParameter("--secrets", "Directory with the files passphrase, s3-key and s3-key-secret")};
}

std::vector<Verb> BackupVerbs() {
  const Parameter no_wait = FlagParameter("--no-wait", "Only queue the job");
  const std::vector<Parameter> full = {
      no_wait, TextParameter("--output", "Write it to this new file"),
      TextParameter("--secrets", "Encrypt that with the file passphrase of this directory")
          .Needs("--output"),
      TextParameter("--encryption-algorithm", "Its cipher (default: aes-256-gcm)")
          .OneOf({"aes-256-gcm", "chacha20-poly1305"})
          .Needs("--secrets"),
      FlagParameter("--include-wal", "A backup always has its WAL")};
  std::vector<Parameter> incremental = full;
  incremental.push_back(TextParameter("--base", "The backup file to build on").Needs("--output"));
  const auto verify = [](const Arguments& arguments) {
    return RunBackupJob(arguments, "system.verify_backup(nullif($1, ''), $2)",
                        {arguments["label"].text, arguments["level"].text});
  };
  std::vector<Parameter> reading = RepositoryParameters();
  reading.back().needs = "--repository";
  std::vector<Parameter> mining = reading;
  mining.front().required = true;
  mining.insert(
      mining.end(),
      {LimitParameter(),
       FlagParameter("--drops", "Only those that drop, truncate or rewrite a table or index")});
  return {
      ActionVerb("backup full", "Take a full backup, into the repository or a file", full,
                 TakeFullBackup),
      ActionVerb("backup differential", "Back up the changes since the last full backup", {no_wait},
                 TakeDifferentialBackup),
      ActionVerb("backup incremental", "Back up the changes since the last backup, or since a file",
                 incremental, TakeIncrementalBackup),
      ActionVerb("backup verify", "Verify a backup",
                 {TextParameter("label", "The backup (default: the newest)"),
                  TextParameter("--level", "Restore and check a copy, or only compare checksums")
                      .OneOf({"restore", "standard"})
                      .Default("restore"),
                  no_wait},
                 verify),
      CallVerb("backup cancel", "End a job", "cancel_job",
               {TextParameter("job-id", "Its number").Required()}, "job {} is cancelled"),
      ReportVerb("backup status", "Show the repository and whether backups work", {},
                 ShowBackupStatus),
      ViewVerb("backup jobs", "Show the recent jobs", "TABLE system.backup_jobs",
               {"job_id", "kind", "state", "node_id", "phase", "percent", "label", "error"}),
      ReportVerb("backup list", "Show the backups", reading,
                 ViewOrRepository(
                     "SELECT label, kind, finished_at, stop_lsn, database_bytes, stored_bytes, "
                     "restorable, verified_at FROM system.backups",
                     BackupsOf)),
      ReportVerb("backup windows", "Show what can be recovered", reading,
                 ViewOrRepository("TABLE system.recovery_windows", WindowsOf)),
      ReportVerb(
          "backup pins", "Show the pinned restore points", reading,
          ViewOrRepository("SELECT name, lsn, created_at FROM system.restore_points WHERE pinned",
                           PinsOf)),
      LocalVerb("backup mine", "Show the last commits in a repository's WAL", mining, Mine),
      RestoreVerb()};
}

}  // namespace pgquorum::cli
