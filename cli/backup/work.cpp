#include "cli/backup/work.h"

#include <algorithm>
#include <chrono>
#include <fstream>
#include <iostream>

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
Status Publish(const WorkOrder& order, const backup::WorkReport& report) {
  return ReplaceFile(order.report_file, Encode(report), {.durable = false});
}

Status RunJob(const Work& work) {
  if (work.order.job.takes_backup()) {
    return TakeBackup(work);
  }
  const auto verify =
      work.order.job.kind == backup::JobKind::kChecksums ? VerifyChecksums : VerifyByRestore;
  Status first = verify(work);
  const auto taken =
      std::ranges::find(work.report.backups, work.order.job.backup, &backup::BackupSet::label);
  if (!first.ok() || taken == work.report.backups.end()) {
    return first;
  }
  for (const fs::path& copy :
       {work.copy(), work.place().tablespaces, work.place().fusion_storage}) {
    RemoveQuietly(copy, true);
  }
  return work.OnSecond([&](const Work& second) {
    const Result<backup::Catalog> catalog = second.ReadCatalog();
    if (!catalog.ok()) {
      return catalog.status();
    }
    // A backup from before the second repository has no twin.
    const backup::BackupSet* twin = catalog.value().FindByJob(taken->job);
    WorkOrder order = second.order;
    order.job.backup = twin != nullptr ? twin->label : "";
    return twin != nullptr ? verify({order, second.installation, second.repository, second.report})
                           : Status::Ok();
  });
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
  return CheckRepositories(work);
}

}  // namespace

int64_t NowMicroseconds() {
  using std::chrono::microseconds;
  return duration_cast<microseconds>(std::chrono::system_clock::now().time_since_epoch()).count();
}

Status Work::Announce(const std::string& phase, uint32_t percent) const {
  report.phase = phase;
  report.percent = percent;
  return Publish(order, {phase,
                         percent,
                         "",
                         "",
                         report.result,
                         false,
                         {},
                         report.recovered_to,
                         report.unchanged_until_us});
}

void Work::Progress(const std::string& phase, uint32_t percent) const {
  if (phase != report.phase || percent != report.percent) {
    (void)Announce(phase, percent);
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

Status Work::OnSecond(const std::function<Status(const Work&)>& action) const {
  if (order.repository.second_location.empty()) {
    return Status::Ok();
  }
  WorkOrder its_order = order;
  its_order.repository = order.repository.Second();
  backup::WorkReport unpublished;  // the cluster state lists the first one's backups
  const Status status = action({its_order,
                                installation,
                                {order.repository.SecondConfigPath(order.state_directory),
                                 order.repository.stanza, repository.scratch()},
                                unpublished});
  return status.ok() ? status
                     : Status::Error(status.sqlstate(), "second repository: " + status.message())
                           .WithDetail(status.detail())
                           .WithHint(status.hint());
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
  // Without the report the worker has only the output, and must not take the work for done.
  if (const Status published = Publish(*order, report); !published.ok()) {
    return ReportError(SystemError(published.message()));
  }
  return status.ok() ? kExitOk : kExitFailed;
}

}  // namespace pgquorum::cli
