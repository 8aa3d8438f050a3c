// Each node's check of the repositories. The leader's also keeps them describing the cluster.
#include <algorithm>

#include "base/crc32c.h"
#include "base/storage/files.h"
#include "cli/backup/work.h"
#include "cli/common/console.h"
#include "backup/pgbackrest_output.h"

namespace pgquorum::cli {
namespace {

using backup::WorkOrder;

backup::Options MemberOptions(const WorkOrder& order) {
  backup::Options options = {{"archive-check", "n"},  // the job waits for the WAL itself
                             {"expire-auto", "n"},
                             {"repo1-retention-full", "9999999"},
                             {"repo1-bundle", "y"},
                             {"start-fast", "y"},
                             {"compress-type", order.compression_level == 0 ? "none" : "zst"}};
  if (order.compression_level != 0) {
    options["compress-level"] = std::to_string(order.compression_level);
  }
  return options;
}

Status PushFile(const Work& work, const std::string& name, const std::string& content) {
  const fs::path file = work.repository.scratch() / name;
  const Status written = WriteFile(file, content);
  return written.ok() ? work.repository.Push(file) : written;
}

fs::path HistoryFile(const WorkOrder& order) {
  return fs::path(order.data_directory) / "pg_wal" / archive::HistoryFileName(order.timeline);
}

// Before anything is written to a stanza whose name does not tell whose it is.
Status CheckAdoption(const Work& work) {
  const Result<backup::Catalog> catalog = work.repository.ReadCatalog();
  const auto stored = catalog.ok() ? work.repository.ReadDescription(catalog.value(), kEndOfTime)
                                   : catalog.status();
  if (!stored.ok()) {
    return stored.status();
  }
  if (const auto& description = stored.value()) {
    return work.order.description && work.order.description->cluster_id == description->cluster_id
               ? Status::Ok()
               : WrongState("another cluster has adopted the stanza")
                     .WithHint("system.configure_backup() gives this cluster its own.");
  }
  const Result<std::string> text = identity::ReadFile(HistoryFile(work.order));
  Result<backup::History> own =
      text.ok() ? backup::ParseHistoryFile(work.order.timeline, text.value()) : text.status();
  if (!own.ok()) {
    return own.status();
  }
  own.value().end = kEndOfTime;
  return catalog.value().CheckContinuedBy(own.value());
}

// For one that exists, pgBackRest compares the server's version and system identifier.
Status CreateStanza(const Work& work, bool must_exist) {
  const std::string& stanza = work.repository.stanza();
  if (const Result<std::string> files =
          must_exist ? work.repository.Call({"repo-ls", "backup/" + stanza}, "read the repository")
                     : Result<std::string>("any");
      !files.ok() || files.value().empty()) {
    return files.ok() ? InvalidArgument("the repository has no stanza " + stanza)
                            .WithHint(
                                "For a new one, call system.disable_backup() and then "
                                "system.configure_backup().")
                      : files.status();
  }
  const Status created =
      work.repository
          .Call({"stanza-create", "--no-online", "--pg1-path=" + work.order.data_directory,
                 "--lock-path=" + work.repository.scratch().string()},
                "prepare the repository")
          .status();
  return created.ok() && !backup::IsOwnStanza(stanza) ? CheckAdoption(work) : created;
}

Status StoreDescription(const Work& work, const backup::Catalog& catalog,
                        const backup::ClusterDescription& description) {
  if (const auto stored = work.repository.ReadDescription(catalog, kEndOfTime);
      stored.ok() && stored.value() == description) {
    return Status::Ok();
  }
  const uint64_t serial =
      catalog.descriptions.empty() ? 1 : catalog.descriptions.rbegin()->first + 1;
  return PushFile(work, backup::DescriptionFileName(serial, work.order.described_since),
                  SealDescription(description));
}

// The leader's part of a check. Listing all WAL is slow, and needed only to compare two
// repositories.
Status CheckContent(const Work& work, const backup::ClusterDescription& description,
                    bool lists_wal) {
  const Result<backup::Catalog> read =
      lists_wal ? work.ReadCatalog() : work.repository.ReadCatalog(PgBackRest::Segments::kSkip);
  if (!read.ok()) {
    return read.status();
  }
  const backup::Catalog& catalog = read.value();
  Status status = StoreDescription(work, catalog, description);
  if (const auto mark = catalog.MarkFor(work.order.timeline); mark && status.ok()) {
    status = work.repository.Push(HistoryFile(work.order));
    status = status.ok() ? PushFile(work, mark->FileName(), "pgquorum\n") : status;
  }
  // An older one may be expiring just now.
  if (status.ok() && work.order.action == WorkOrder::Action::kCheck && !catalog.backups.empty() &&
      catalog.damaged.contains(catalog.backups.back().label)) {
    return Status::Error(kDataCorrupted,
                         "files of backup " + catalog.backups.back().label + " are missing")
        .WithHint("Take a new backup.");
  }
  return status;
}

// A node that finds the leader's file has the leader's repository, and not a directory of the same
// name on a disk of its own.
Status CheckRepository(const Work& work, bool is_second) {
  const WorkOrder& order = work.order;
  const fs::path home = work.repository.config().parent_path();
  const Status made = identity::MakeDirectory(home);
  const Result<Secrets> secrets = made.ok() ? Secrets::Read(home) : made;
  Status status = secrets.ok() ? PgBackRest::Configure(work.repository.config(), order.repository,
                                                       secrets.value(), MemberOptions(order))
                               : secrets.status();
  const fs::path probe =
      work.repository.scratch() / (std::to_string(order.repository.id) + ".probe");
  if (status.ok() && order.action == WorkOrder::Action::kCreate) {
    status = CreateStanza(work, !is_second && !backup::IsOwnStanza(order.repository.stanza));
    status = status.ok() ? PushFile(work, probe.filename(), "pgquorum\n") : status;
  }
  if (!status.ok()) {
    return status;
  }
  if (const Status found =
          work.repository
              .Call({"archive-get", probe.filename(), probe, "--pg1-path=" + order.data_directory},
                    "find the file " + probe.filename().string())
              .status();
      !found.ok()) {
    return Status::Error(
               found.sqlstate(),
               "this is not the primary's repository, or a file passphrase or s3-key is wrong")
        .WithDetail(found.detail().empty() ? found.message() : found.detail());
  }
  // Any node may have to archive after a failover. Two must not write one file at a time.
  status = PushFile(work, std::to_string(Crc32c(order.conninfo)) + ".write", "pgquorum\n");
  return status.ok() && order.description
             ? CheckContent(work, *order.description,
                            is_second || !order.repository.second_location.empty())
             : status;
}

bool ReachesLatest(const backup::WorkReport& report) {
  return std::ranges::any_of(report.backups, &backup::BackupSet::wal_open);
}

}  // namespace

Status CheckRepositories(const Work& work) {
  Status first = CheckRepository(work, /*is_second=*/false);
  if (!first.ok() && work.order.action == WorkOrder::Action::kCreate) {
    return first;
  }
  // Also after a failure of the first, so that the archiver has both configurations.
  const Status second = work.OnSecond([&work](const Work& other) {
    const Status status = CheckRepository(other, /*is_second=*/true);
    // The cluster state shows the first one's gaps, and nobody else would see this one's.
    const bool lost_wal =
        std::ranges::any_of(other.report.backups, &backup::BackupSet::restorable) &&
        !ReachesLatest(other.report) && ReachesLatest(work.report);
    return status.ok() && lost_wal && work.order.action == WorkOrder::Action::kCheck
               ? Status::Error(kDataCorrupted, "no backup reaches the latest archived WAL")
                     .WithHint("Take a new backup.")
               : status;
  });
  return first.ok() ? second : first;
}

}  // namespace pgquorum::cli
