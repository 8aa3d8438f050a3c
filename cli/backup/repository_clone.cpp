#include "cli/backup/repository_clone.h"

#include "cli/backup/progress_line.h"
#include "cli/backup/recovery.h"
#include "cli/backup/scratch.h"
#include "cli/setup/setup_directories.h"

namespace pgquorum::cli {
namespace {

Status WithLatestPlan(const RepositoryClone& clone, const Installation& installation,
                      const std::function<Status(const PgBackRest&, Recovery&)>& use) {
  std::error_code error;
  const Result<Scratch> scratch = Scratch::Create(fs::temp_directory_path(error));
  const Result<PgBackRest> repository =
      scratch.ok()
          ? PgBackRest::Open(clone.location, clone.stanza, clone.secrets, scratch.value().path())
          : scratch.status();
  Result<Recovery> plan = repository.ok()
                              ? Recovery::Plan(installation, repository.value(), backup::Target())
                              : repository.status();
  return plan.ok() ? use(repository.value(), plan.value()) : plan.status();
}

Status RecoverStandby(const SetupPlan& plan, const PgBackRest& repository, Recovery& recovery) {
  // A restored cluster has its origin's system identifier, so only the stanza tells them apart:
  // by its name or, if it was adopted, by its description.
  const std::string own = backup::StanzaName(plan.node.cluster_name, plan.node.cluster_id);
  const auto stored = repository.ReadDescription(recovery.catalog(), kEndOfTime);
  const auto description = stored.ok() ? stored.value() : std::nullopt;
  if (repository.stanza() != own &&
      (!description || description->cluster_id != plan.node.cluster_id)) {
    return InvalidArgument("the backups are of another cluster")
        .WithDetail("Their stanza is " + repository.stanza() + ", and this cluster's is " + own +
                    ".");
  }
  Say("restoring backup " + recovery.plan().backup.label + ", up to " +
      recovery.plan().description);
  const auto recover = [&](const fs::path& target, const fs::path& wal) {
    const RecoveryPlace place = {
        .data = target, .tablespaces = {}, .create_tablespaces = true, .wal = wal, .standby = true};
    AuxiliaryServer server(plan.installation, target, repository.scratch());
    ProgressLine line;
    const Status status = recovery.Run(place, server, std::bind_front(&ProgressLine::Show, &line));
    return status.ok() ? RestoreNodeFiles(target) : status;
  };
  return FillDataDirectory(plan, recover, "restore backup " + recovery.plan().backup.label);
}

}  // namespace

Status RepositoryClone::Check(const Installation& installation) const {
  return WithLatestPlan(*this, installation, [](const auto&, const auto&) { return Status::Ok(); });
}

Status RepositoryClone::Run(const SetupPlan& plan) const {
  const Status status =
      WithLatestPlan(*this, plan.installation, std::bind_front(RecoverStandby, std::cref(plan)));
  return status.ok() ? secrets.Write(plan.state / backup::kBackupDirectory) : status;
}

}  // namespace pgquorum::cli
