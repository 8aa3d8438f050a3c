#include "cli/backup/recovery.h"

#include <algorithm>

#include "backup/text.h"
#include "cli/backup/fusion_recovery.h"
#include "cli/backup/origin_configuration.h"
#include "cli/backup/outside_configuration.h"
#include "cli/backup/scratch.h"
#include "cli/common/console.h"

namespace pgquorum::cli {
namespace {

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

// Has PostgreSQL read the target's time, if it has one.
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
      created.ok() ? SingleUser{installation, {data, data}, {}}.Query(
                         "postgres", "SELECT (extract(epoch FROM " + time + ") * 1e6)::bigint")
                   : created;
  const std::string row = rows.ok() && !rows.value().empty() ? rows.value().front() : "";
  const std::optional<uint64_t> microseconds = backup::ParseUnsigned(row);
  if (!microseconds) {
    return !created.ok() ? created
                         : InvalidArgument("invalid time in the recovery target")
                               .WithDetail(rows.status().detail())
                               .WithHint("Write it as a timestamptz: time:2031-05-17 14:30+02");
  }
  target.time_us = static_cast<int64_t>(*microseconds);
  return Status::Ok();
}

}  // namespace

backup::WalReader ArchiveReader(const PgBackRest& repository, const backup::Catalog& catalog,
                                std::string* damaged) {
  using backup::Lsn;
  return [&, damaged](Lsn from, Lsn until, Lsn end) -> Result<std::vector<backup::WalEvent>> {
    std::vector<backup::WalEvent> events;
    backup::EventDecoder decoder;
    backup::RecordReader reader([&](const backup::WalRecord& record) {
      if (record.lsn >= until) {
        return Status::Ok();
      }
      events.push_back(decoder.Decode(record));
      return catalog.with_fusion.empty() ? Status::Ok() : DecodeCut(record, events.back());
    });
    const uint64_t size = catalog.segment_size;
    const auto goes_on = [&] { return reader.unfinished() && reader.unfinished() < until; };
    for (Lsn at = archive::SegmentStart(from, size); at < (goes_on() ? end : until);
         at = at + size) {
      const std::string name = archive::SegmentFileName(catalog.history, at, size);
      const Result<std::string> segment = repository.ReadWalFile(catalog, name);
      if (Status read = segment.ok() ? reader.Read(segment.value(), at) : segment.status();
          !read.ok()) {
        if (damaged != nullptr && read.sqlstate() == kDataCorrupted) {
          *damaged = name;
        }
        return read;
      }
    }
    return events;
  };
}

Result<Recovery> Recovery::Plan(const Installation& installation, const PgBackRest& repository,
                                backup::Target target) {
  const Status resolved = ResolveTime(installation, repository.scratch(), target);
  Result<backup::Catalog> catalog = resolved.ok() ? repository.ReadCatalog() : resolved;
  return catalog.ok() ? Plan(repository, std::move(catalog).value(), std::move(target))
                      : catalog.status();
}

Result<Recovery> Recovery::Plan(const PgBackRest& repository, backup::Catalog catalog,
                                backup::Target target) {
  Recovery recovery(repository, std::move(catalog), std::move(target));
  const Status planned = recovery.Replan();
  return planned.ok() ? Result<Recovery>(std::move(recovery)) : planned;
}

Status Recovery::Replan() {
  while (true) {
    std::string damaged;
    const Result<backup::RecoveryPlan> plan =
        backup::PlanRecovery(catalog_, target_, ArchiveReader(*repository_, catalog_, &damaged));
    if (plan.ok()) {
      plan_ = plan.value();
    }
    if (damaged.empty() || WasInterrupted() || !catalog_.damaged.insert(damaged).second) {
      return plan.status();
    }
    Warn(plan.status().message() + "; looking for the target without it");
    catalog_.TraceWal();
  }
}

Status Recovery::RestoreFiles(const RecoveryPlace& place, const ProgressSink& progress) {
  const std::string& label = plan_.backup.label;
  Command restore = repository_->Prepare({"restore", "--type=none", "--set=" + label,
                                          "--pg1-path=" + place.data.string(),
                                          "--process-max=" + std::to_string(place.workers),
                                          "--lock-path=" + repository_->scratch().string()});
  if (!place.tablespaces.empty()) {
    restore.argv.push_back("--tablespace-map-all=" + place.tablespaces.string());
  }
  Status status = repository_->FinishWithProgress(restore, "restore backup " + label,
                                                  "restoring files", progress);
  // It makes no link before it has found all directories empty.
  tablespaces_ = TablespaceDirectories(
      place.data, catalog_.archive_id.substr(0, catalog_.archive_id.find('-')));
  return status;
}

Status Recovery::RestoreSoundBackup(const RecoveryPlace& place, const ProgressSink& progress) {
  while (true) {
    Status status = RestoreFiles(place, progress);
    if (status.sqlstate() != kDataCorrupted) {
      return status;
    }
    const backup::Lsn cut = plan_.fusion_cut;
    catalog_.Discard(plan_.backup);
    // An older backup may be from before the fusion tables, or not reach a name's newest record.
    const backup::Lsn stop = plan_.stop.lsn;
    const bool by_record = target_.kind == backup::Target::Kind::kName;
    if (!Replan().ok() || plan_.fusion_cut != cut || (by_record && plan_.stop.lsn != stop)) {
      return status;
    }
    Warn(status.message() + ", so " + plan_.backup.label + " is tried: " + status.detail());
    RemoveTablespaces();
    RemoveQuietly(place.data, false);
  }
}

Status Recovery::RestoreConfiguration(const RecoveryPlace& place) const {
  // A joining node gets the cluster's present one.
  if (Status local = LocalizeConfiguration(place.data); !local.ok() || place.standby) {
    return local;
  }
  const auto description = repository_->ReadDescription(
      catalog_, target_.kind == backup::Target::Kind::kLatest ? kEndOfTime : plan_.stop.lsn);
  if (description.status().sqlstate() == kDataCorrupted) {
    Warn(description.status().message() +
         ": cluster settings and alert rules are lost, and parameters are as in the backup");
    return Status::Ok();
  }
  const auto found = description.ok() ? description.value() : std::nullopt;
  return found ? InstallDescription(place.data, *found) : description.status();
}

void Recovery::RemoveTablespaces() const {
  for (const auto& [link, directory] : tablespaces_) {
    if (!directory.empty()) {
      RemoveQuietly(directory, true);
    }
  }
}

Status Recovery::Run(const RecoveryPlace& place, AuxiliaryServer& server,
                     const ProgressSink& progress) {
  Status status = RestoreSoundBackup(place, progress);
  if (status.ok() && catalog_.with_bad_pages.contains(plan_.backup.label)) {
    Warn("backup " + plan_.backup.label +
         " has pages that were damaged on its server; --backup chooses an older one");
  }
  status = status.ok() && !place.wal.empty() ? LinkWalDirectory(place) : status;
  status = status.ok() ? RestoreConfiguration(place) : status;
  const uint64_t needed = catalog_.Segments(plan_.backup.start, plan_.stop.lsn + 1).size();
  const auto show = [&](uint64_t fetched) {
    progress("replaying WAL",
             static_cast<uint32_t>(fetched < needed ? fetched * 100 / needed : 100));
  };
  status = status.ok() ? ReplayArchive(*repository_, plan_, place, server, show) : status;
  status = status.ok() && plan_.fusion_cut
               ? RecoverFusion(*repository_, plan_, place, server, progress)
               : status;
  if (!status.ok()) {
    server.Kill();
    RemoveTablespaces();
  }
  return status;
}

}  // namespace pgquorum::cli
