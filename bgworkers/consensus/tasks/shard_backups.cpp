// On the primary of a coordinator: has the backups of its shard groups checked and common restore
// points made (sql/sharding/backups.sql), and records the verdict for all nodes. A standby cluster
// records what that primary tells it.
#include "bgworkers/consensus/shard_backups.h"

#include <algorithm>

#include "backup/records.h"
#include "backup/text.h"
#include "bgworkers/consensus/backup_leader.h"
#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/postgres/postgres_helper.h"
#include "cluster/failover/partner_status.h"
#include "pgcommon/sharding_memory.h"
#include "pgcommon/shmem.h"
#include "pgcommon/worker.h"

namespace pgquorum::consensus {
namespace {

constexpr char kShardVerdictKey[] = "shard_groups";

std::string RecordedShardVerdict(const NodeState& state) {
  const failover::Record* record =
      state.cluster.records().Find(backup::kConfigSpace, kShardVerdictKey);
  return record == nullptr ? "" : record->value;
}

std::string VerdictForStandbyCluster(const NodeState& state, const std::string& verdict) {
  const backup::BackupState backups(state.cluster.records());
  failover::Lsn last;
  for (const auto& [name, point] : backups.points) {
    last = backup::IsScheduledPoint(name, point) ? std::max(last, point.lsn) : last;
  }
  return failover::ToString(last) + "\n" +
         (backups.repository
              ? verdict
              : "the primary cluster has no repository, and so makes no common restore points");
}

// Nullopt while the primary is not heard.
std::optional<std::string> VerdictFromPrimaryCluster(const NodeState& state) {
  const failover::NodeReport* primary =
      RecentReport(state.peers, state.cluster.appointment().node, state.Now());
  if (primary == nullptr) {
    return std::nullopt;
  }
  if (!primary->gossip.contains(kShardBackupsTopic)) {
    return "";
  }
  std::string_view said = primary->gossip.at(kShardBackupsTopic);
  const failover::Lsn point = backup::ParseLsn(backup::TakeLine(said)).value_or(failover::Lsn());
  const bool reached = std::ranges::any_of(
      backup::BackupState(state.cluster.records()).backups,
      [point](const backup::BackupSet& set) { return set.wal_open && set.stop <= point; });
  return said.empty() && !reached ? sharding::kBackupsStarting : std::string(said);
}

class ShardBackupTask : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    const std::string recorded = RecordedShardVerdict(state);
    const bool has_groups =
        !recorded.empty() || sharding::Shared().Sum(&sharding::CoordinatorSlot::decisions) >= 0;
    const bool coordinates = shmem::GateIsOpen() && has_groups;
    const uint64_t repository =
        backup::ReadRepository(state.cluster.records()).value_or(backup::Repository()).id;
    if (std::exchange(repository_, repository) == repository && repository != 0 && coordinates) {
      Check(state);
    } else {
      // The coordinator's first backup in a repository must not make it ok.
      verdict_ = coordinates ? std::optional(sharding::kBackupsStarting) : std::nullopt;
      judged_at_ = state.Now();
      started_at_ = 0;
    }
    if (state.Now() >= exchange_due_) {
      exchange_due_ = state.Now() + kPoll;
      const bool primary = state.cluster.IsPrimaryCluster();
      host.Gossip(kShardBackupsTopic, primary && has_groups && state.cluster.paired()
                                          ? VerdictForStandbyCluster(state, recorded)
                                          : "");
      verdict_ = !primary && LeadsBackups(state) ? VerdictFromPrimaryCluster(state) : verdict_;
    }
    if (verdict_ && *verdict_ != recorded) {
      proposer_.Propose(backup::Replace(state.cluster.records(), backup::kConfigSpace,
                                        kShardVerdictKey, *verdict_),
                        state, host);
    }
    return state.Now() + kPoll;
  }

 private:
  static constexpr failover::TimeNs kSecond = 1000 * failover::kMs;
  static constexpr failover::TimeNs kPoll = 250 * failover::kMs;
  static constexpr int kCheckSeconds = 10;
  static constexpr failover::TimeNs kVerdictTimeout = 120 * kSecond;

  void Check(const NodeState& state) {
    sharding::SharedMemory& shared = sharding::Shared();
    const bool runs = process_.Runs();
    if (shared.has_backup_verdict) {
      verdict_ = started_at_ != 0 ? std::optional(shared.backup_verdict.data()) : std::nullopt;
      judged_at_ = state.Now();
      shared.has_backup_verdict = false;
    } else if (judged_at_ != 0 && state.Now() > judged_at_ + kVerdictTimeout) {
      verdict_ = "their backups could not be checked; see max_worker_processes and the server log";
      judged_at_ = state.Now();
      process_.Terminate();
    }
    judged_at_ = judged_at_ != 0 ? judged_at_ : state.Now();
    const failover::TimeNs pause =
        (verdict_ == sharding::kBackupsStarting ? 1 : kCheckSeconds) * kSecond;
    if (!runs && (shared.backup_check_wanted.exchange(false) || started_at_ == 0 ||
                  state.Now() >= started_at_ + pause)) {
      started_at_ = state.Now();
      BackgroundWorker worker = pg::Helper(
          "pgquorum_sharding", "pgquorum_sharding_backup_check_main", "pgquorum shard backups");
      // A point is due if the objective would be missed by the next check.
      worker.bgw_main_arg = Int32GetDatum(
          static_cast<int>(state.cluster.settings().rpo_target / kSecond) - kCheckSeconds);
      std::ignore = process_.Start(worker);  // the timeout tells
    }
  }

  HelperProcess process_;
  uint64_t repository_ = 0;
  std::optional<std::string> verdict_;
  failover::TimeNs started_at_ = 0;
  failover::TimeNs judged_at_ = 0;
  failover::TimeNs exchange_due_ = 0;  // with the other cluster of a pair
  StepProposer proposer_;
};

const RegisteredTask<ShardBackupTask> kShardBackupTask;

}  // namespace

bool IsScheduledPointWrite(const failover::Command& command,
                           const failover::ClusterState& cluster) {
  const auto* put = std::get_if<failover::PutRecord>(&command);
  if (put == nullptr || put->space != backup::kPointSpace) {
    return false;
  }
  const failover::Record* listed = cluster.records().Find(put->space, put->key);
  const auto point =
      backup::Decode<backup::RestorePoint>(listed != nullptr ? listed->value : put->value);
  return point && backup::IsScheduledPoint(put->key, *point);
}

ShardBackups JudgeShardBackups(const NodeState& state) {
  const std::string verdict = RecordedShardVerdict(state);
  if (verdict.empty() || verdict == sharding::kBackupsStarting) {
    return {"", !verdict.empty()};
  }
  return {"shard groups: " + verdict};  // shard_backup_state() knows this prefix
}

}  // namespace pgquorum::consensus
