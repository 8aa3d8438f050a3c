// system.wal_archive and system.wal_archive_gaps: the progress that the primary has recorded.
#include "bgworkers/consensus/registry.h"
#include "bgworkers/consensus/backup_leader.h"
#include "backup/records.h"

namespace pgquorum::consensus {
namespace {

void WalArchiveRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  const std::optional<archive::Progress> progress = archive::ReadProgress(state.cluster.records());
  if (!progress) {
    return;
  }
  const failover::Appointment& appointment = state.cluster.appointment();
  const bool active = appointment.settled && !state.cluster.recruiting() &&
                      appointment.timeline == progress->history.timeline;
  // Without a repository, a standby cluster shows the other cluster's position.
  const failover::NodeId node = backup::ReadRepository(state.cluster.records())
                                    ? BackupLeader(state.cluster)
                                    : appointment.node;
  rows.Text(!active ? "stopped" : progress->problem.empty() ? "archiving" : "failing");
  rows.TextOrNull(active && node ? state.cluster.NameOf(node) : "");
  rows.Number(progress->history.timeline.value());
  rows.Text(failover::ToString(progress->position()));
  const failover::NodeReport* primary = state.FreshReport(node);
  if (primary != nullptr && primary->history.end >= progress->position()) {
    rows.Number(primary->history.end - progress->position());
  } else {
    rows.Null();
  }
  rows.TextOrNull(progress->last_file);
  rows.Time(progress->last_archived_us);
  rows.TextOrNull(active ? progress->problem : "");
  rows.EndRow();
}

void WalArchiveGapRows(const FunctionCall& /*call*/, const NodeState& state,
                       shared::RowWriter& rows) {
  const archive::Progress progress =
      archive::ReadProgress(state.cluster.records()).value_or(archive::Progress());
  const uint64_t acknowledged = archive::ReadAcknowledgedGap(state.cluster.records());
  for (const archive::Gap& gap : progress.gaps) {
    rows.Text(failover::ToString(gap.start));
    rows.Text(failover::ToString(gap.end));
    rows.Text(gap.reason == archive::Gap::Reason::kWalLost ? "wal_lost" : "hold_exceeded");
    rows.Time(gap.recorded_us);
    rows.Bool(gap.serial <= acknowledged);
    rows.EndRow();
  }
}

const RegisteredView kWalArchiveView("wal_archive", WalArchiveRows);
const RegisteredView kWalArchiveGapsView("wal_archive_gaps", WalArchiveGapRows);

}  // namespace
}  // namespace pgquorum::consensus
