// The views of sql/cluster/backup.sql and backup_repositories.sql.
#include "bgworkers/consensus/backup_gossip.h"
#include "bgworkers/consensus/shard_backups.h"

namespace pgquorum::consensus {
namespace {

void BackupStatusRows(const FunctionCall& /*call*/, const NodeState& state,
                      shared::RowWriter& rows) {
  const backup::BackupState backups(state.cluster.records());
  if (!backups.repository) {
    return;
  }
  const BackupHealth health = JudgeBackups(backups, state);
  rows.Text(backups.repository->location);
  rows.Text(backups.repository->stanza);
  rows.Bool(backups.repository->encrypted);
  const bool complete = backups.CanRecoverLatest() && !JudgeShardBackups(state).starting;
  rows.Text(!health.problem.empty() ? "failing" : complete ? "ok" : "starting");
  rows.Time(health.last_backup_us);
  rows.TextOrNull(backups.progress ? failover::ToString(backups.progress->position()) : "");
  rows.Time(backups.progress ? backups.progress->last_archived_us : 0);
  rows.Number(health.pending_jobs);
  rows.TextOrNull(health.problem);
  rows.EndRow();
}

void BackupRepositoryRows(const FunctionCall& /*call*/, const NodeState& state,
                          shared::RowWriter& rows) {
  const backup::Repository first =
      backup::ReadRepository(state.cluster.records()).value_or(backup::Repository());
  int64_t number = 0;
  for (const backup::Repository& repository : {first, first.Second()}) {
    if (!repository.location.empty()) {
      rows.Number(++number);
      rows.Text(repository.location);
      rows.Bool(repository.encrypted);
      rows.EndRow();
    }
  }
}

void BackupRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  const backup::BackupState backups(state.cluster.records());
  for (const backup::BackupSet& set : backups.backups) {
    rows.Text(set.label);
    rows.Text(NameOf(set.kind));
    rows.TextOrNull(set.parent);
    rows.Time(set.started_us);
    rows.Time(set.finished_us);
    rows.Number(set.timeline.value());
    rows.Text(failover::ToString(set.start));
    rows.Text(failover::ToString(set.stop));
    rows.Number(set.database_bytes);
    rows.Number(set.stored_bytes);
    rows.Bool(set.restorable());
    rows.Time(set.verified_us);
    rows.EndRow();
  }
}

void BackupJobRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  const backup::BackupState backups(state.cluster.records());
  for (const auto& [id, job] : backups.jobs) {
    const BackupGossip progress = job.state == backup::JobState::kRunning
                                      ? BackupGossip::Of(state, job.node)
                                      : BackupGossip();
    rows.Number(id);
    rows.Text(NameOf(job.kind));
    rows.Text(NameOf(job.state));
    rows.TextOrNull(job.requested_by);
    rows.TextOrNull(job.node ? state.cluster.NameOf(job.node) : "");
    rows.Number(job.attempts);
    rows.Time(job.queued_us);
    rows.Time(job.started_us);
    rows.Time(job.finished_us);
    rows.TextOrNull(progress.phase);
    if (progress.phase.empty()) {
      rows.Null();
    } else {
      rows.Number(progress.percent);
    }
    rows.TextOrNull(job.backup);
    rows.TextOrNull(job.error);
    rows.EndRow();
  }
}

void RecoveryWindowRows(const FunctionCall& /*call*/, const NodeState& state,
                        shared::RowWriter& rows) {
  const backup::BackupState backups(state.cluster.records());
  const bool grows = !JudgeBackups(backups, state).archive_waits;
  for (const backup::RecoveryWindow& window : RecoveryWindows(backups.backups)) {
    rows.Text(window.first->label);
    rows.Time(window.first->finished_us + backup::kSecondUs);
    rows.Text(failover::ToString(window.first->stop));
    rows.Text(failover::ToString(window.last->wal_end));
    rows.Bool(window.last->wal_open && grows);
    rows.EndRow();
  }
}

void RestorePointRows(const FunctionCall& /*call*/, const NodeState& state,
                      shared::RowWriter& rows) {
  const backup::BackupState backups(state.cluster.records());
  for (const auto& [name, point] : backups.points) {
    rows.Text(name);
    rows.Text(failover::ToString(point.lsn));
    rows.Time(point.created_us);
    rows.Bool(point.pinned);
    rows.EndRow();
  }
}

const RegisteredView kBackupStatusView("backup_status", BackupStatusRows);
const RegisteredView kBackupRepositoriesView("backup_repositories", BackupRepositoryRows);
const RegisteredView kBackupsView("backups", BackupRows);
const RegisteredView kBackupJobsView("backup_jobs", BackupJobRows);
const RegisteredView kRecoveryWindowsView("recovery_windows", RecoveryWindowRows);
const RegisteredView kRestorePointsView("restore_points", RestorePointRows);

}  // namespace
}  // namespace pgquorum::consensus
