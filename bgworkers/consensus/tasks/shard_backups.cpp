// On the primary of a coordinator: has the backups of its shard groups checked and common restore
// points made (sql/sharding/backups.sql), and records the verdict for all nodes.
#include "bgworkers/consensus/shard_backups.h"

#include "backup/records.h"
#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/postgres/postgres_helper.h"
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

class ShardBackupTask : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    const std::string recorded = RecordedShardVerdict(state);
    const bool coordinates =
        shmem::GateIsOpen() &&
        (!recorded.empty() || sharding::Shared().Sum(&sharding::CoordinatorSlot::decisions) >= 0);
    if (coordinates && backup::ReadRepository(state.cluster.records())) {
      Check(state);
    } else {
      // The first backup of the coordinator must not make it ok.
      verdict_ = coordinates ? std::optional(sharding::kBackupsStarting) : std::nullopt;
      judged_at_ = state.Now();
      started_at_ = 0;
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
  std::optional<std::string> verdict_;
  failover::TimeNs started_at_ = 0;
  failover::TimeNs judged_at_ = 0;
  StepProposer proposer_;
};

const RegisteredTask<ShardBackupTask> kShardBackupTask;

}  // namespace

bool IsScheduledPointWrite(const failover::Command& command,
                           const failover::ClusterState& cluster) {
  const auto* put = std::get_if<failover::PutRecord>(&command);
  if (put == nullptr || put->space != backup::kPointSpace || !put->key.starts_with("scheduled-")) {
    return false;
  }
  const failover::Record* listed = cluster.records().Find(put->space, put->key);
  const auto point =
      backup::Decode<backup::RestorePoint>(listed != nullptr ? listed->value : put->value);
  return point && !point->pinned;
}

ShardBackups JudgeShardBackups(const NodeState& state) {
  const std::string verdict = RecordedShardVerdict(state);
  if (verdict.empty() || verdict == sharding::kBackupsStarting) {
    return {"", !verdict.empty()};
  }
  return {"shard groups: " + verdict};  // shard_backup_state() knows this prefix
}

}  // namespace pgquorum::consensus
