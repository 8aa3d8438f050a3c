#include "cli/backup/replay.h"

#include "base/program_output.h"
#include "base/storage/files.h"
#include "cli/backup/origin_configuration.h"
#include "cli/backup/scratch.h"
#include "cli/common/console.h"
#include "cluster/identity/identity.h"

namespace pgquorum::cli {
namespace {

constexpr const char* kPutAside[] = {"postgresql.auto.conf", identity::kMarkerFile};

// PostgreSQL reads ahead of its target, so a file that cannot be fetched must not end it. If the
// file is needed, the target is missed. The paths come in variables, and so need no quoting. Each
// file that was fetched adds a byte to WAL_COUNT.
constexpr char kRestoreCommand[] =
    R"(grep -qxF %f "$WAL_LIST" || exit 1; )"
    R"sh(pgbackrest --config="$WAL_CONFIG" --stanza="$WAL_STANZA" --pg1-path="$(pwd -P)" )sh"
    R"(archive-get %f %p 2>"$WAL_ERRORS/%f" || exit 1; rm "$WAL_ERRORS/%f"; echo >>"$WAL_COUNT")";

// The replay of DROP TABLESPACE could not remove them.
Status RemoveDroppedLinks(const fs::path& data) {
  Status status;
  for (const auto& [link, directory] :
       TablespaceDirectories(data, std::to_string(MajorVersionOf(data)))) {
    status = status.ok() && directory.empty() ? identity::RemoveFileDurably(link) : status;
  }
  return status;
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
  const auto run = [&] {
    return place.standby ? server.RunToTarget(settings, environment, while_waiting)
                         : server.Start(settings, environment, while_waiting);
  };
  Status status = run();
  // Only WAL of an extension's own makes a restore depend on the origin's libraries.
  if (!status.ok() && server.Log().find("resource manager with ID") != std::string::npos) {
    Result<AuxiliaryServer::Settings> origin = OriginSettings(server.installation(), place.data);
    if (origin.ok()) {
      settings.merge(origin.value());
    }
    status = origin.ok() ? run() : origin.status();
  }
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
  return status.ok() ? RemoveDroppedLinks(place.data) : status;
}

// The first file that could not be fetched is the likely cause of `failure`.
Status BlameWalFile(const Status& failure, const backup::RecoveryPlan& plan,
                    const fs::path& errors) {
  for (const std::string& name : plan.wal_files) {
    if (const Result<std::string> said = identity::ReadFile(errors / name); said.ok()) {
      return SystemError("could not read " + name + " from the repository")
          .WithDetail("pgbackrest: " + ErrorReason(said.value()) + "\n" + failure.detail())
          .WithHint("If the file is damaged, choose a target before it.");
    }
  }
  return failure;
}

}  // namespace

Status ReplayArchive(const PgBackRest& repository, const backup::RecoveryPlan& plan,
                     const RecoveryPlace& place, AuxiliaryServer& server,
                     const std::function<void(uint64_t)>& progress) {
  const fs::path list = repository.scratch() / "wal-list";
  const fs::path count = repository.scratch() / "wal-count";
  const fs::path errors = repository.scratch() / "wal-errors";
  Status status = WriteFile(list, JoinWords(plan.wal_files, "\n") + "\n");
  status = status.ok() ? identity::MakeDirectory(errors) : status;
  status = status.ok() ? WriteFile(place.data / "recovery.signal", "") : status;
  if (!status.ok()) {
    return status;
  }
  AuxiliaryServer::Settings settings = plan.Settings();
  settings.insert({{"restore_command", kRestoreCommand},
                   // pgBackRest has just flushed each file.
                   {"recovery_init_sync_method", "syncfs"},
                   {"recovery_target_action", place.standby ? "shutdown" : "promote"}});
  status = Replay(place, server, settings,
                  {{"WAL_LIST", list},
                   {"WAL_COUNT", count},
                   {"WAL_ERRORS", errors},
                   {"WAL_CONFIG", repository.config()},
                   {"WAL_STANZA", repository.stanza()}},
                  [&] {
                    std::error_code error;
                    const uint64_t fetched = fs::file_size(count, error);
                    progress(error ? 0 : fetched);
                  });
  if (status.ok()) {
    return plan.CheckStop(server.Log());
  }
  return server.Runs() || WasInterrupted() || !status.hint().empty()
             ? status
             : BlameWalFile(status, plan, errors);
}

Status ReplayOwnWal(const RecoveryPlace& place, AuxiliaryServer& server,
                    bool pages_lack_checksums) {
  if (!pages_lack_checksums) {
    return Replay(place, server, {}, {}, [] {});
  }
  Warn("not all of the files have data checksums, so the restored server has them off");
  const Status status = Replay(place, server, {{"ignore_checksum_failure", "on"}}, {}, [] {});
  Command disable;
  disable.argv = {server.installation().Program("pg_checksums"), "--disable", place.data};
  return status.ok() ? RunOrFail(disable, "turn data checksums off").status() : status;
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

std::map<fs::path, fs::path> TablespaceDirectories(const fs::path& data,
                                                   const std::string& version) {
  std::map<fs::path, fs::path> directories;
  std::error_code error;
  for (const auto& link : fs::directory_iterator(data / "pg_tblspc", error)) {
    const fs::path location = link.is_symlink(error) ? fs::canonical(link, error) : fs::path();
    fs::path own;
    for (const auto& entry : fs::directory_iterator(location, error)) {
      own =
          entry.path().filename().string().starts_with("PG_" + version + "_") ? entry.path() : own;
    }
    if (!error) {
      directories[link] = own;
    }
  }
  return directories;
}

}  // namespace pgquorum::cli
