// The functions of sql/cluster/backup.sql and backup_repositories.sql that change the cluster
// state.
#include <algorithm>

#include "base/text.h"
#include "bgworkers/consensus/backup_gossip.h"
#include "bgworkers/consensus/wall_clock.h"
#include "backup/text.h"
#include "cluster/failover/feature_level.h"

namespace pgquorum::consensus {
namespace {

using backup::BackupState;

std::string Locations(const backup::Repository& repository) {
  return repository.location + (repository.second_location.empty() ? "" : ", ") +
         repository.second_location;
}

// Ends when the leader has decided on it.
CommandPlan ChangeRepository(const NodeState& state, const backup::Repository& wanted) {
  const std::optional<backup::Repository> before = backup::ReadRepository(state.cluster.records());
  CommandPlan plan;
  plan.entry =
      failover::PutRecord{backup::kConfigSpace, backup::kChangeKey,
                          Encode(backup::RepositoryChange{wanted, ""}), std::nullopt, std::nullopt};
  plan.change = {"backup repository", before ? Locations(*before) : "", Locations(wanted)};
  plan.completion = [wanted](const NodeState& now) -> Outcome {
    const BackupState backups(now.cluster.records());
    if (wanted.location.empty() ? !backups.repository && !backups.change
                                : backups.repository == wanted) {
      return wanted.stanza;
    }
    if (!backups.change || backups.change->repository != wanted) {
      return Status::Error("55000", "another session has changed the backup repository");
    }
    if (backups.change->refusal.empty()) {
      return std::nullopt;
    }
    return Status::Error("58030", "the backup repository cannot be used")
        .WithDetail(backups.change->refusal)
        .WithHint("Every data node must reach the same repository, with the same secrets.");
  };
  return plan;
}

// `wanted` has the id of the present repository.
Result<CommandPlan> UseRepository(const NodeState& state, backup::Repository wanted) {
  if (const Status valid = backup::ParseLocation(wanted.location).status(); !valid.ok()) {
    return valid;
  }
  // One that cannot be used is set up anew: it may have been lost. That forgets failed backups.
  if (const BackupState now(state.cluster.records());
      now.repository == wanted && FindAccessProblem(now, BackupRunners(state)).empty()) {
    return CommandPlan{std::nullopt, [wanted](const NodeState&) { return Outcome(wanted.stanza); }};
  }
  if ((!wanted.second_location.empty() || !backup::IsOwnStanza(wanted.stanza) ||
       !state.cluster.IsPrimaryCluster()) &&
      HasDataMemberBelow(backup::kRepositoriesLevel, state.cluster, state.peers)) {
    return Status::Error("55000", "a data node has not answered yet, or runs an older release")
        .WithHint("Start or upgrade it; see system.cluster_health.");
  }
  wanted.id = static_cast<uint64_t>(UnixMicroseconds());
  return ChangeRepository(state, wanted);
}

// The present repository at the call's location. The second one stays, unless it becomes the first.
backup::Repository Relocated(const FunctionCall& call, const NodeState& state) {
  backup::Repository wanted =
      backup::ReadRepository(state.cluster.records()).value_or(backup::Repository());
  const std::string location = call.Text("url").value_or("");
  if (backup::IsSameLocation(location, wanted.second_location)) {
    wanted = wanted.Second();
  } else if (!backup::IsSameLocation(location, wanted.location)) {
    wanted.stanza = backup::StanzaName(state.cluster.name(), state.cluster.cluster_id());
  }
  wanted.location = location;
  wanted.encrypted = call.Bool("encrypt").value_or(false);
  return wanted;
}

Result<CommandPlan> ConfigureBackup(const FunctionCall& call, const NodeState& state) {
  return UseRepository(state, Relocated(call, state));
}

Result<CommandPlan> AdoptRepository(const FunctionCall& call, const NodeState& state) {
  backup::Repository wanted = Relocated(call, state);
  wanted.stanza = call.Text("stanza").value_or("");
  const Status valid = backup::CheckStanzaToAdopt(wanted.stanza);
  return valid.ok() ? UseRepository(state, wanted) : valid;
}

Result<CommandPlan> ConfigureSecondRepository(const FunctionCall& call, const NodeState& state) {
  std::optional<backup::Repository> wanted = backup::ReadRepository(state.cluster.records());
  const std::optional<std::string> location = call.Text("url");
  if (const Status valid = location ? backup::ParseLocation(*location).status() : Status::Ok();
      !valid.ok() || !wanted) {
    return valid.ok() ? NoBackupRepository() : valid;
  }
  wanted->second_location = location.value_or("");
  wanted->second_encrypted = location && call.Bool("encrypt").value_or(false);
  if (backup::IsSameLocation(wanted->second_location, wanted->location)) {
    return Status::Error("22023", "the second repository is the same as the first")
        .WithHint("Give another location, or NULL for none.");
  }
  return UseRepository(state, *wanted);
}

Result<CommandPlan> DisableBackup(const FunctionCall& /*call*/, const NodeState& state) {
  return backup::ReadRepository(state.cluster.records()) ? ChangeRepository(state, {})
                                                         : CommandPlan{};
}

Result<backup::JobKind> JobKindOf(const std::string& word) {
  using backup::JobKind;
  for (const JobKind kind : {JobKind::kFull, JobKind::kDifferential, JobKind::kIncremental,
                             JobKind::kChecksums, JobKind::kTestRestore}) {
    if (word == NameOf(kind)) {
      return kind;
    }
  }
  return Status::Error("22023", "unknown kind of backup job \"" + PrintableAscii(word) + "\"")
      .WithHint(
          "A backup is full, differential or incremental. The level of a verification is standard "
          "or restore.");
}

// The newest, if `label` is empty.
Result<std::string> BackupToVerify(const BackupState& backups, const std::string& label) {
  const auto found = std::find_if(
      backups.backups.rbegin(), backups.backups.rend(),
      [&](const auto& one) { return label.empty() ? one.restorable() : one.label == label; });
  if (found == backups.backups.rend()) {
    return Status::Error("42704", label.empty() ? "there is no backup to verify"
                                                : "backup \"" + label + "\" does not exist")
        .WithHint("See system.backups.");
  }
  return found->label;
}

Result<CommandPlan> QueueBackupJob(const FunctionCall& call, const NodeState& state) {
  const BackupState backups(state.cluster.records());
  const Result<backup::JobKind> kind = JobKindOf(AsciiLower(call.Text("kind").value_or("")));
  if (!kind.ok() || !backups.repository) {
    return kind.ok() ? NoBackupRepository() : kind.status();
  }
  if (JudgeBackups(backups, state).pending_jobs >= int64_t{backup::kMaxPendingJobs}) {
    return Status::Error("53400", "too many backup jobs are queued")
        .WithDetail("The limit is " + std::to_string(backup::kMaxPendingJobs) + ".")
        .WithHint("See system.backup_jobs, and system.cancel_job().");
  }
  backup::Job job = backups.NewJob(kind.value(), call.user(), UnixMicroseconds());
  if (!job.takes_backup()) {
    const Result<std::string> label = BackupToVerify(backups, call.Text("label").value_or(""));
    if (!label.ok()) {
      return label.status();
    }
    job.backup = label.value();
  }
  return CommandPlan{StoreJob(state.cluster.records(), job),
                     [id = job.id](const NodeState&) { return Outcome(std::to_string(id)); }};
}

Result<CommandPlan> CancelJob(const FunctionCall& call, const NodeState& state) {
  const BackupState backups(state.cluster.records());
  const auto found = backups.jobs.find(static_cast<uint64_t>(call.Integer("job_id").value_or(0)));
  if (found == backups.jobs.end() || !found->second.pending()) {
    return Status::Error("42704", "no such backup job is queued or running")
        .WithHint("See system.backup_jobs.");
  }
  backup::Job job = found->second;
  job.state = backup::JobState::kCancelled;
  job.error = "cancelled by " + call.user();
  job.finished_us = UnixMicroseconds();
  failover::PutRecord write = StoreJob(state.cluster.records(), job);
  write.expected_version.reset();  // it may begin meanwhile
  return CommandPlan{write};
}

Result<CommandPlan> RecordRestorePoint(const FunctionCall& call, const NodeState& state) {
  const BackupState backups(state.cluster.records());
  const std::string name = call.Text("name").value_or("");
  if (!backup::IsRestorePointName(name)) {
    return Status::Error("22023", "invalid name of a restore point")
        .WithDetail("It has 1 to 63 bytes, and no control characters.");
  }
  if (!backups.CanRecoverLatest()) {
    return !backups.repository
               ? NoBackupRepository()
               : Status::Error("55000", "no backup could be recovered to this moment")
                     .WithHint("Wait for one: SELECT system.wait_job(system.backup()).");
  }
  if (backups.points.contains(name)) {
    return Status::Error("42710", "restore point \"" + name + "\" already exists");
  }
  if (backups.points.size() >= backup::kMaxRestorePoints) {
    return Status::Error("53400", "there are too many restore points")
        .WithDetail("The limit is " + std::to_string(backup::kMaxRestorePoints) + ".")
        .WithHint("Remove one with system.drop_restore_point().");
  }
  const backup::RestorePoint point = {
      backup::ParseLsn(call.Text("lsn").value_or("")).value_or(failover::Lsn()), UnixMicroseconds(),
      call.Bool("pinned").value_or(false)};
  return CommandPlan{
      backup::Replace(state.cluster.records(), backup::kPointSpace, name, Encode(point))};
}

Result<CommandPlan> DropRestorePoint(const FunctionCall& call, const NodeState& state) {
  const std::string name = call.Text("name").value_or("");
  if (state.cluster.records().Find(backup::kPointSpace, name) == nullptr) {
    return Status::Error("42704", "restore point \"" + name + "\" does not exist")
        .WithHint("See system.restore_points.");
  }
  return CommandPlan{backup::Replace(state.cluster.records(), backup::kPointSpace, name, "")};
}

// Other roles have no node that would carry these out.
template <CommandHandler* Handle>
Result<CommandPlan> WithLeader(const FunctionCall& call, const NodeState& state) {
  const failover::PairRole role = state.cluster.pair().role;
  return role == failover::PairRole::kPrimary || role == failover::PairRole::kStandby
             ? Handle(call, state)
             : Status::Error("55000",
                             std::string("a ") + ToString(role) + " cluster takes no backups")
                   .WithHint("See system.dr_status.");
}

const RegisteredCommand kConfigureBackup("configure_backup", WithLeader<ConfigureBackup>);
const RegisteredCommand kAdoptRepository("adopt_repository", WithLeader<AdoptRepository>);
const RegisteredCommand kConfigureSecond("configure_second_repository",
                                         WithLeader<ConfigureSecondRepository>);
const RegisteredCommand kDisableBackup("disable_backup", WithLeader<DisableBackup>);
const RegisteredCommand kQueueBackupJob("queue_backup_job", WithLeader<QueueBackupJob>);
const RegisteredCommand kCancelJob("cancel_job", CancelJob);
const RegisteredCommand kRecordRestorePoint("record_restore_point", RecordRestorePoint);
const RegisteredCommand kDropRestorePoint("drop_restore_point", DropRestorePoint);

}  // namespace
}  // namespace pgquorum::consensus
