#include "bgworkers/consensus/backup_leader.h"

#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/postgres/postgres_archive.h"
#include "backup/records.h"
#include "backup/text.h"
#include "cluster/failover/partner_status.h"
#include "cluster/failover/topology.h"

namespace pgquorum::consensus {
namespace {

bool IsStandbyCluster(const failover::ClusterState& cluster) {
  return cluster.pair().role == failover::PairRole::kStandby;
}

bool FollowsPrimary(const NodeState& state, failover::NodeId node) {
  return CanBeSource(state.cluster, state.peers, node, state.Now());
}

std::optional<archive::Progress> ArchiveOfPartner(const failover::PartnerStatus* partner) {
  return partner == nullptr || ArchiveModeInForce() == ArchiveMode::kOff
             ? std::nullopt
             : archive::DecodeProgress(partner->archive_progress);
}

}  // namespace

failover::NodeId BackupLeader(const failover::ClusterState& cluster) {
  if (cluster.IsPrimaryCluster()) {
    return cluster.appointment().node;
  }
  const failover::Record* record = cluster.records().Find(backup::kConfigSpace, backup::kLeaderKey);
  return failover::NodeId(record != nullptr && IsStandbyCluster(cluster)
                              ? backup::ParseUnsigned(record->value).value_or(0)
                              : 0);
}

bool LeadsBackups(const NodeState& state) {
  const failover::Appointment& appointment = state.cluster.appointment();
  if (BackupLeader(state.cluster) != state.self || !appointment.settled ||
      state.cluster.recruiting()) {
    return false;
  }
  const failover::NodeReport& own = OwnReport(state);
  if (state.cluster.IsPrimaryCluster()) {
    return own.pg == failover::PgState::kPrimary;
  }
  // It has no lease. Without a majority, another node may have taken its place.
  return own.pg == failover::PgState::kStandby && IsPartnerNode(appointment.node) &&
         own.history.timeline == appointment.timeline && state.HasQuorum();
}

std::optional<failover::PutRecord> ClaimBackupLead(const NodeState& state) {
  if (!IsStandbyCluster(state.cluster) || !FollowsPrimary(state, state.self) ||
      FollowsPrimary(state, BackupLeader(state.cluster))) {
    return std::nullopt;
  }
  return backup::Replace(state.cluster.records(), backup::kConfigSpace, backup::kLeaderKey,
                         failover::IdText(state.self));
}

std::optional<failover::Lsn> StandbyArchiveLimit(const NodeState& state) {
  const failover::PartnerStatus* partner = PartnerLeader(state.peers, state.Now());
  if (partner == nullptr && ArchiveModeInForce() != ArchiveMode::kOff) {
    return failover::Lsn();
  }
  const std::optional<archive::Progress> progress = ArchiveOfPartner(partner);
  return progress ? std::optional(progress->position()) : std::nullopt;
}

std::string WhyStandbyArchiveWaits(const NodeState& state) {
  // A switchover passes through that role in a moment.
  if (state.cluster.IsPrimaryCluster() ||
      state.cluster.pair().role == failover::PairRole::kDemoted) {
    return "";
  }
  if (!FollowsPrimary(state, BackupLeader(state.cluster))) {
    return "no node follows the primary cluster, so the archive stands still; see system.dr_status";
  }
  const auto progress = ArchiveOfPartner(PartnerLeader(state.peers, state.Now()));
  return progress && !progress->problem.empty()
             ? "the archive waits for that of the primary cluster: " + progress->problem
             : "";
}

}  // namespace pgquorum::consensus
