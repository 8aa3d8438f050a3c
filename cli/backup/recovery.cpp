#include "cli/backup/recovery.h"

#include <algorithm>
#include <fstream>

#include "cli/backup/fusion_recovery.h"
#include "cli/backup/scratch.h"
#include "cli/common/console.h"
#include "cli/text/display.h"
#include "backup/text.h"
#include "base/storage/files.h"
#include "cluster/identity/identity.h"

namespace pgquorum::cli {
namespace {

constexpr const char* kPutAside[] = {"postgresql.auto.conf", identity::kMarkerFile};
constexpr char kAsideSuffix[] = ".restored";

// PostgreSQL takes an exit status up to 125 for the end of the archive. The paths come in
// variables, and so need no quoting. Each file that was fetched adds a byte to the last one.
constexpr char kRestoreCommand[] =
    R"(grep -qxF %f "$WAL_LIST"; case $? in 0) ;; 1) exit 1 ;; *) exit 255 ;; esac; )"
    R"sh(pgbackrest --config="$WAL_CONFIG" --stanza="$WAL_STANZA" --pg1-path="$(pwd -P)" )sh"
    R"(archive-get %f %p || exit 255; echo >>"$WAL_COUNT")";

std::string SqlLiteral(const std::string& text) {
  std::string literal = "'";
  for (const char c : text) {
    literal.append(c == '\'' ? 2 : 1, c);
  }
  return literal + "'";
}

// A restored pg_wal holds no WAL.
Status LinkWalDirectory(const RecoveryPlace& place) {
  std::error_code error;
  fs::remove_all(place.data / "pg_wal", error);
  fs::create_directory_symlink(place.wal, place.data / "pg_wal", error);
  return error ? SystemError("could not link pg_wal to " + place.wal.string() + ": " +
                             error.message())
               : Status::Ok();
}

Status Replay(const RecoveryPlace& place, AuxiliaryServer& server,
              AuxiliaryServer::Settings settings, const AuxiliaryServer::Environment& environment,
              const std::function<void()>& tick) {
  std::error_code error;
  for (const std::string name : kPutAside) {
    fs::rename(place.data / name, place.data / (name + kAsideSuffix), error);
  }
  fs::remove(place.data / "standby.signal", error);
  // Replaying CREATE TABLESPACE would write to the original path, perhaps over a member's files.
  const fs::path links = place.data / "pg_tblspc";
  if (!place.create_tablespaces) {
    fs::permissions(links, fs::perms::owner_read | fs::perms::owner_exec, error);
    if (error) {
      return SystemError("could not protect " + links.string() + ": " + error.message());
    }
  }
  settings["fsync"] = place.durable ? "on" : "off";
  const auto while_waiting = [&] {
    tick();
    return WasInterrupted() ? WrongState("the recovery was interrupted") : CheckRoom(place.data, 0);
  };
  Status status = place.standby ? server.RunToTarget(settings, environment, while_waiting)
                                : server.Start(settings, environment, while_waiting);
  if (status.ok()) {
    status =
        place.standby ? identity::RemoveFileDurably(place.data / "recovery.signal") : server.Stop();
  }
  fs::permissions(links, fs::perms::owner_all, error);
  if (!status.ok() && server.Log().find("for Tablespace/CREATE") != std::string::npos) {
    return std::move(status).WithHint(
        "The WAL creates a tablespace at its original path. Restore a later backup; or, if no "
        "server here uses that path, create it and give --create-tablespaces.");
  }
  return status;
}

}  // namespace

backup::WalReader ArchiveReader(const Installation& installation, const PgBackRest& repository,
                                const backup::Catalog& catalog) {
  return [&](backup::Lsn from, backup::Lsn end) -> Result<std::vector<backup::WalEvent>> {
    const Result<Scratch> files = Scratch::Create(repository.scratch());
    if (!files.ok()) {
      return files.status();
    }
    std::vector<backup::WalEvent> events;
    backup::NoopReader cuts = CutReader(events);
    backup::Lsn at = archive::SegmentStart(from, catalog.segment_size);
    for (const std::string& name : catalog.Segments(from, end)) {
      const Result<std::string> segment = repository.ReadWalFile(catalog, name);
      if (Status read = segment.ok() && !catalog.with_fusion.empty()
                            ? cuts.Read(segment.value(), at)
                            : segment.status();
          !read.ok()) {
        return read;
      }
      at = at + catalog.segment_size;
      // pg_waldump reads one timeline, so all are named as its.
      const fs::path path = files.value().path() / ("00000001" + name.substr(8));
      if (!(std::ofstream(path, std::ios::binary) << segment.value() << std::flush)) {
        return SystemErrorErrno("could not write " + path.string());
      }
    }
    Command dump;
    dump.argv = {installation.Program("pg_waldump"),
                 "--rmgr=Transaction",
                 "--rmgr=XLOG",
                 "--path=" + files.value().path().string(),
                 "--start=" + failover::ToString(from),
                 "--end=" + failover::ToString(end)};
    dump.environment = {{"TZ", "UTC"}, {"LC_ALL", "C"}};
    const Result<Outcome> dumped = RunOrFail(dump, "read the archived WAL");
    if (!dumped.ok()) {
      return dumped.status();
    }
    std::ranges::move(backup::ParseWalDump(dumped.value().out), std::back_inserter(events));
    return events;
  };
}

Status ResolveTime(const Installation& installation, const fs::path& scratch,
                   backup::Target& target) {
  if (target.kind != backup::Target::Kind::kTime) {
    return Status::Ok();
  }
  const Result<Scratch> home = Scratch::Create(scratch);
  if (!home.ok()) {
    return home.status();
  }
  const fs::path data = home.value().path() / "data";
  Command initdb;
  initdb.argv = {installation.Program("initdb"), "--no-sync", "--locale=C", "--auth=reject", data};
  const Status created = RunOrFail(initdb, "start a server to read the time").status();
  const std::string time = SqlLiteral(target.text) + "::timestamptz";
  const Result<std::vector<std::string>> rows =
      created.ok()
          ? SingleUser{installation, {data, data}, {}}.Query(
                "postgres", "SELECT (extract(epoch FROM " + time + ") * 1e6)::bigint || to_char(" +
                                time + " AT TIME ZONE 'UTC', ' YYYY-MM-DD HH24:MI:SS.US')")
          : created;
  const std::string row = rows.ok() && !rows.value().empty() ? rows.value().front() : "";
  const std::optional<uint64_t> microseconds = backup::ParseUnsigned(row.substr(0, row.find(' ')));
  if (!microseconds) {
    return !created.ok() ? created
                         : InvalidArgument("invalid time in the recovery target")
                               .WithDetail(rows.status().detail())
                               .WithHint("Write it as a timestamptz: time:2031-05-17 14:30+02");
  }
  target.time_us = static_cast<int64_t>(*microseconds);
  target.text = row.substr(row.find(' ') + 1);
  return Status::Ok();
}

Result<backup::RecoveryPlan> PlanRecovery(const Installation& installation,
                                          const PgBackRest& repository, backup::Target target) {
  const Status resolved = ResolveTime(installation, repository.scratch(), target);
  const Result<backup::Catalog> catalog = resolved.ok() ? repository.ReadCatalog() : resolved;
  return catalog.ok()
             ? backup::PlanRecovery(catalog.value(), target,
                                    ArchiveReader(installation, repository, catalog.value()))
             : catalog.status();
}

Status Recover(const PgBackRest& repository, const backup::RecoveryPlan& plan,
               const RecoveryPlace& place, AuxiliaryServer& server, const ProgressSink& progress) {
  Command restore = repository.Prepare({"restore", "--type=none", "--set=" + plan.backup.label,
                                        "--pg1-path=" + place.data.string(),
                                        "--process-max=" + std::to_string(place.workers),
                                        "--lock-path=" + repository.scratch().string()});
  if (!place.tablespaces.empty()) {
    restore.argv.push_back("--tablespace-map-all=" + place.tablespaces.string());
  }
  const fs::path list = repository.scratch() / "wal-list";
  const fs::path count = repository.scratch() / "wal-count";
  Status status = repository.FinishWithProgress(restore, "restore backup " + plan.backup.label,
                                                "restoring files", progress);
  status = status.ok() && !place.wal.empty() ? LinkWalDirectory(place) : status;
  status = status.ok() ? WriteFile(list, JoinWords(plan.wal_files, "\n") + "\n") : status;
  status = status.ok() ? WriteFile(place.data / "recovery.signal", "") : status;
  if (!status.ok()) {
    return status;
  }
  AuxiliaryServer::Settings settings = plan.settings;
  settings.insert({{"restore_command", kRestoreCommand},
                   {"recovery_target_action", place.standby ? "shutdown" : "promote"}});
  status =
      Replay(place, server, settings,
             {{"WAL_LIST", list},
              {"WAL_COUNT", count},
              {"WAL_CONFIG", repository.config()},
              {"WAL_STANZA", repository.stanza()}},
             [&] {
               std::error_code error;
               const uint64_t fetched = fs::file_size(count, error);
               const uint64_t percent = error ? 0 : fetched * 100 / plan.wal_files.size();
               progress("replaying WAL", static_cast<uint32_t>(std::min<uint64_t>(percent, 100)));
             });
  return status.ok() && plan.fusion_cut ? RecoverFusion(repository, plan, place, server, progress)
                                        : status;
}

Status RecoverAlone(const RecoveryPlace& place, AuxiliaryServer& server) {
  return Replay(place, server, {}, {}, [] {});
}

Status RestoreNodeFiles(const fs::path& data) {
  std::error_code error;
  for (const std::string name : kPutAside) {
    if (!error && Exists(data / (name + kAsideSuffix))) {
      fs::rename(data / (name + kAsideSuffix), data / name, error);
    }
  }
  return error ? SystemError("could not rename a file in " + data.string() + ": " + error.message())
               : identity::SyncDirectory(data);
}

}  // namespace pgquorum::cli
