#include "cli/backup/work.h"

#include <chrono>
#include <fstream>
#include <iostream>

#include "base/crc32c.h"
#include "base/storage/replace_file.h"
#include "cli/backup/recovery.h"
#include "cli/backup/scratch.h"
#include "cli/common/console.h"
#include "cli/text/display.h"
#include "backup/scheduler.h"
#include "base/storage/files.h"

namespace pgquorum::cli {
namespace {

using backup::WorkOrder;

// Not durable: it means nothing once the worker is gone.
void Publish(const WorkOrder& order, const backup::WorkReport& report) {
  (void)ReplaceFile(order.report_file, Encode(report), {.durable = false});
}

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

// The primary's part of a check.
Status CheckContent(const Work& work, const backup::ClusterDescription& description) {
  const Result<backup::Catalog> read = work.repository.ReadCatalog();
  if (!read.ok()) {
    return read.status();
  }
  const backup::Catalog& catalog = read.value();
  if (const auto stored = work.repository.ReadDescription(catalog, kEndOfTime);
      !stored.ok() || stored.value() != description) {
    const uint64_t serial =
        catalog.descriptions.empty() ? 1 : catalog.descriptions.rbegin()->first + 1;
    if (Status pushed =
            PushFile(work, backup::DescriptionFileName(serial, work.order.described_since),
                     SealDescription(description));
        !pushed.ok()) {
      return pushed;
    }
  }
  // An older one may be expiring just now.
  if (work.order.action == WorkOrder::Action::kCheck && !catalog.backups.empty() &&
      catalog.damaged.contains(catalog.backups.back().label)) {
    return Status::Error(kDataCorrupted,
                         "files of backup " + catalog.backups.back().label + " are missing")
        .WithHint("Take a new backup.");
  }
  return Status::Ok();
}

// A node that finds the primary's file has the primary's repository, and not a directory of the
// same name on a disk of its own.
Status CheckRepository(const Work& work, const fs::path& home) {
  const WorkOrder& order = work.order;
  const Result<Secrets> secrets = Secrets::Read(home);
  Status status = secrets.ok() ? PgBackRest::Configure(work.repository.config(), order.repository,
                                                       secrets.value(), MemberOptions(order))
                               : secrets.status();
  const fs::path probe =
      work.repository.scratch() / (std::to_string(order.repository.id) + ".probe");
  if (status.ok() && order.action == WorkOrder::Action::kCreate) {
    status = work.repository
                 .Call({"stanza-create", "--no-online", "--pg1-path=" + order.data_directory,
                        "--lock-path=" + work.repository.scratch().string()},
                       "prepare the repository")
                 .status();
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
    return Status::Error(found.sqlstate(), "this is not the primary's repository, or not its key")
        .WithDetail(found.detail().empty() ? found.message() : found.detail());
  }
  // Any node may have to archive after a failover. Two must not write one file at a time.
  status = PushFile(work, std::to_string(Crc32c(order.conninfo)) + ".write", "pgquorum\n");
  return status.ok() && order.description ? CheckContent(work, *order.description) : status;
}

Status RunJob(const Work& work) {
  if (work.order.job.takes_backup()) {
    return TakeBackup(work);
  }
  return work.order.job.kind == backup::JobKind::kChecksums ? VerifyChecksums(work)
                                                            : VerifyByRestore(work);
}

Status CarryOut(const WorkOrder& order, backup::WorkReport& report) {
  const fs::path home = fs::path(order.state_directory) / backup::kBackupDirectory;
  const fs::path copies =
      order.scratch_directory.empty() ? home : fs::path(order.scratch_directory);
  const bool restores = order.action == WorkOrder::Action::kFlashback ||
                        (order.action == WorkOrder::Action::kRunJob &&
                         order.job.kind == backup::JobKind::kTestRestore);
  const Status made = identity::MakeDirectory(home);
  const Result<Installation> installation = made.ok() ? FindInstallation("") : made;
  const Result<Scratch> scratch = installation.ok()
                                      ? Scratch::Create(restores ? Absolute(copies) : home)
                                      : installation.status();
  if (!scratch.ok()) {
    return scratch.status();
  }
  const Work work = {order,
                     installation.value(),
                     {order.repository.ConfigPath(order.state_directory), order.repository.stanza,
                      scratch.value().path()},
                     report};
  if (order.action == WorkOrder::Action::kRunJob) {
    return RunJob(work);
  }
  if (order.action == WorkOrder::Action::kFlashback) {
    return ServeFlashback(work);
  }
  if (order.action == WorkOrder::Action::kServeStandby) {
    return ServeStandby(work);
  }
  Scratch::Sweep(home);
  Scratch::Sweep(copies);
  return CheckRepository(work, home);
}

}  // namespace

int64_t NowMicroseconds() {
  using std::chrono::microseconds;
  return duration_cast<microseconds>(std::chrono::system_clock::now().time_since_epoch()).count();
}

void Work::Progress(const std::string& phase, uint32_t percent) const {
  if (phase != report.phase || percent != report.percent) {
    report.phase = phase;
    report.percent = percent;
    Publish(order, {phase, percent, "", "", report.result, false, {}, report.recovered_to});
  }
}

ProgressSink Work::sink() const {
  return [this](const std::string& phase, uint32_t percent) { Progress(phase, percent); };
}

Result<backup::Catalog> Work::ReadCatalog() const {
  Result<backup::Catalog> catalog = repository.ReadCatalog();
  if (catalog.ok()) {
    const std::vector<backup::BackupSet>& all = catalog.value().backups;
    const auto listed = std::min(all.size(), backup::kMaxListedBackups);
    report.listed = true;
    report.backups.assign(all.end() - static_cast<std::ptrdiff_t>(listed), all.end());
  }
  return catalog;
}

RecoveryPlace Work::place() const {
  RecoveryPlace scratch = {copy(), repository.scratch() / "tablespaces", false, false,
                           order.workers};
  scratch.fusion_storage = repository.scratch() / "fusion";
  return scratch;
}

Status Work::RecoverCopy(Recovery& recovery, AuxiliaryServer& server) const {
  const Status room = CheckRoom(repository.scratch(), recovery.plan().backup.database_bytes);
  return room.ok() ? recovery.Run(place(), server, sink()) : room;
}

int RunBackupWork() {
  const std::optional<WorkOrder> order =
      backup::Decode<WorkOrder>(std::string(std::istreambuf_iterator<char>(std::cin), {}));
  if (!order) {
    return ReportError(InvalidArgument("the server and this program are of different versions"));
  }
  CatchInterrupts();  // so that child programs end with this one
  backup::WorkReport report;
  const Status status = CarryOut(*order, report);
  if (!status.ok()) {
    report.sqlstate = status.sqlstate();
    report.error = OneLine(status.message() + (status.detail().empty() ? "." : ": ") +
                           status.detail() + " " + status.hint())
                       .substr(0, failover::kMaxTextLength);
  }
  Publish(*order, report);
  return status.ok() ? kExitOk : kExitFailed;
}

}  // namespace pgquorum::cli
