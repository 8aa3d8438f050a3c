#include "bgworkers/consensus/backup_gossip.h"

#include <algorithm>

#include "base/bytes.h"
#include "bgworkers/consensus/backup_leader.h"
#include "bgworkers/consensus/shard_backups.h"
#include "cluster/failover/regions.h"
#include "cluster/failover/topology.h"

namespace pgquorum::consensus {
namespace {

constexpr std::size_t kMaxCheckErrorBytes = 440;
constexpr std::size_t kMaxBackupPhaseBytes = 64;

// pgBackRest takes the control file from the primary, and the pages from the standby.
bool LacksChecksumsOfPrimary(const NodeState& state, failover::NodeId node) {
  return !state.Gossip(node, kNoChecksumsTopic).empty() &&
         state.Gossip(state.cluster.appointment().node, kNoChecksumsTopic).empty();
}

bool IsBackupStandby(const NodeState& state, failover::NodeId node) {
  const failover::ClusterState& cluster = state.cluster;
  return cluster.IsPrimaryCluster() && cluster.settings().backup_port != 0 &&
         ApplyDelayMs(cluster, node) == 0 && !IsRemote(cluster, cluster.appointment().node, node) &&
         CanBeSource(cluster, state.peers, node, state.Now()) &&
         !LacksChecksumsOfPrimary(state, node);
}

// After a reinstatement, until the archive follows the other cluster's timeline.
bool ArchiveEndsOnLostHistory(const backup::BackupState& backups, const NodeState& state) {
  const failover::NodeReport* own = state.FreshReport(state.self);
  if (state.cluster.IsPrimaryCluster() || !backups.repository || !backups.progress ||
      own == nullptr) {
    return false;
  }
  const failover::History& archived = backups.progress->history;
  return own->history.timeline != archived.timeline &&
         own->history.timeline == state.cluster.appointment().timeline &&
         !own->history.Contains({archived.timeline, archived.end});
}

}  // namespace

std::string BackupGossip::Encode() const {
  if (current.repository == 0 && candidate.repository == 0) {
    return "";
  }
  ByteWriter out;
  for (const backup::CheckResult* check : {&current, &candidate}) {
    out.U64(check->repository);
    out.Bytes(check->error.substr(0, kMaxCheckErrorBytes));
  }
  out.Bytes(phase.substr(0, kMaxBackupPhaseBytes));
  out.U32(percent);
  return std::move(out).Take();
}

BackupGossip BackupGossip::Of(const NodeState& state, failover::NodeId node) {
  ByteReader in(state.Gossip(node, kBackupTopic));
  BackupGossip gossip;
  for (backup::CheckResult* check : {&gossip.current, &gossip.candidate}) {
    check->repository = in.U64();
    check->error = in.Bytes(kMaxCheckErrorBytes);
  }
  gossip.phase = in.Bytes(kMaxBackupPhaseBytes);
  gossip.percent = in.U32();
  return gossip;
}

std::vector<backup::Runner> BackupRunners(const NodeState& state) {
  std::vector<backup::Runner> runners;
  for (const auto& [id, member] : state.cluster.members()) {
    if (const failover::NodeReport* report = state.FreshReport(id);
        report != nullptr && member.data()) {
      const BackupGossip gossip = BackupGossip::Of(state, id);
      runners.push_back({id, report->boot, member.info.name, id == BackupLeader(state.cluster),
                         gossip.current, gossip.candidate, IsBackupStandby(state, id)});
    }
  }
  return runners;
}

BackupHealth JudgeBackups(const backup::BackupState& backups, const NodeState& state) {
  BackupHealth health;
  health.problem = ArchiveEndsOnLostHistory(backups, state)
                       ? "the repository ends with WAL that the promotion of the other cluster has "
                         "discarded; restore from that cluster's backups"
                       : WhyStandbyArchiveWaits(state);
  health.archive_waits = !health.problem.empty();
  if (!health.archive_waits) {
    health.problem = FindProblem(backups, BackupRunners(state));
  }
  if (health.problem.empty() && backups.repository) {
    health.problem = JudgeShardBackups(state).problem;
  }
  for (const backup::BackupSet& set : backups.backups) {
    health.last_backup_us = set.restorable() ? set.finished_us : health.last_backup_us;
  }
  health.pending_jobs =
      std::ranges::count_if(backups.jobs, [](const auto& job) { return job.second.pending(); });
  return health;
}

}  // namespace pgquorum::consensus
