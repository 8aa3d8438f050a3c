// Each data node checks the repository and runs the job that names it. The leader also schedules
// (backup/scheduler.h).
#include <filesystem>

#include "bgworkers/consensus/backup_gossip.h"
#include "bgworkers/consensus/backup_leader.h"
#include "bgworkers/consensus/backup_link.h"
#include "bgworkers/consensus/backup_process.h"
#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/postgres/postgres_archive.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/recovery_objectives.h"
#include "bgworkers/consensus/wall_clock.h"
#include "pgcommon/fusion_register.h"
#include "pgcommon/shmem.h"
#include "cluster/upgrade/cluster_description.h"

namespace pgquorum::consensus {
namespace {

backup::ClusterDescription DescribeWithPins(const failover::ClusterState& cluster) {
  backup::ClusterDescription description = upgrade::Describe(cluster);
  description.cluster_id = cluster.cluster_id();
  description.partner_id = cluster.partner().cluster_id;
  description.pins = backup::BackupState(cluster.records()).points;
  std::erase_if(description.pins, [](const auto& point) { return !point.second.pinned; });
  return description;
}

// Writes this node's configuration of pgBackRest, and shows that it leads to the repository. The
// leader's check also stores the cluster's description there.
class RepositoryCheck {
 public:
  explicit RepositoryCheck(const char* name) : process_(name) {}

  void Step(const std::optional<backup::Repository>& repository, backup::WorkOrder::Action action,
            const NodeState& state, TaskHost& host) {
    if (const uint64_t id = repository ? repository->id : 0; id != checking_) {
      process_.Kill();
      checking_ = id;
      result_ = {};
      due_ = 0;
    }
    if (const std::optional<backup::WorkReport> report = process_.Poll()) {
      if (!report->error.empty() && report->error != result_.error) {
        LogLine("the backup repository cannot be used: " + report->error);
      }
      result_ = {checking_, report->error};
      due_ = state.Now() + (report->error.empty() ? kInterval : kIntervalAfterFailure);
    }
    if (!repository) {
      return;
    }
    WatchSecrets(state, host);
    WatchCluster(state);
    if (!process_.running() && (std::exchange(repeat_, false) || state.Now() >= due_)) {
      backup::WorkOrder order = NewWorkOrder(action, *repository, state, host);
      order.description = inputs_.description;
      order.described_since = changed_at_;
      process_.Start(order, std::chrono::minutes(2));
    }
  }

  void RepeatNow() { repeat_ = true; }
  bool running() const { return process_.running(); }
  const backup::CheckResult& result() const { return result_; }

 private:
  static constexpr failover::TimeNs kInterval = 300'000 * failover::kMs;
  static constexpr failover::TimeNs kIntervalAfterFailure = 5'000 * failover::kMs;
  static constexpr failover::TimeNs kSecretsInterval = 1000 * failover::kMs;

  // A change of any of them repeats the check.
  struct Inputs {
    int64_t compression_level = 0;
    failover::Timeline timeline;  // this and the description: of the leader
    std::optional<backup::ClusterDescription> description;
    bool operator==(const Inputs&) const = default;
  };

  void WatchSecrets(const NodeState& state, const TaskHost& host) {
    if (state.Now() < secrets_due_) {
      return;
    }
    secrets_due_ = state.Now() + kSecretsInterval;
    std::vector<std::filesystem::file_time_type> times;
    for (const char* folder : {backup::kBackupDirectory, backup::kSecondDirectory}) {
      for (const char* name :
           {backup::kPassphraseFile, backup::kS3KeyFile, backup::kS3SecretFile}) {
        std::error_code missing;
        times.push_back(std::filesystem::last_write_time(
            host.state_directory() + "/" + folder + "/" + name, missing));
      }
    }
    repeat_ = std::exchange(secrets_, times) != times || repeat_;
  }

  void WatchCluster(const NodeState& state) {
    const bool leads = LeadsBackups(state);
    if (const std::pair seen(state.cluster.applied_index(), leads);
        std::exchange(seen_, seen) == seen) {
      return;
    }
    Inputs inputs;
    inputs.compression_level = state.cluster.settings().backup_compression_level;
    if (leads) {
      inputs.timeline = state.cluster.appointment().timeline;
      inputs.description = DescribeWithPins(state.cluster);
    }
    if (inputs != inputs_) {
      inputs_ = std::move(inputs);
      changed_at_ = OwnReport(state).history.end;
      repeat_ = true;
    }
  }

  BackupProcess process_;
  uint64_t checking_ = 0;
  std::vector<std::filesystem::file_time_type> secrets_;
  failover::TimeNs secrets_due_ = 0;
  std::pair<uint64_t, bool> seen_;  // when `inputs_` were read: the applied index, and if it led
  Inputs inputs_;
  failover::Lsn changed_at_;
  bool repeat_ = false;
  failover::TimeNs due_ = 0;
  backup::CheckResult result_;
};

class JobRunner {
 public:
  // Returns whether an attempt has just ended, by itself or not.
  bool Step(const backup::BackupState& backups, const NodeState& state, TaskHost& host) {
    const std::optional<backup::Job> assigned = Assigned(backups, state);
    const bool was_running = process_.running();
    if (assigned != job_) {
      process_.Kill();
      report_.reset();
      job_ = assigned;
      from_standby_ =
          job_ && job_->takes_backup() && job_->node != state.cluster.appointment().node;
    }
    link_.Step(backups, state, host);
    if (job_ && !report_ && !process_.running() && MayStart(*job_)) {
      Start(*job_, backups, state, host);
    }
    if (std::optional<backup::WorkReport> report = Poll(); report && job_) {
      LogLine("backup job " + std::to_string(job_->id) +
              (report->error.empty() ? " succeeded" : " failed: " + report->error));
      report_ = std::move(report);
    }
    if (job_ && report_ && !proposer_.busy(state)) {
      proposer_.Propose(NextResultWrite(state.cluster.records(), *job_, *report_,
                                        UnixMicroseconds(), from_standby_ && !LeadsBackups(state)),
                        state, host);
    }
    return was_running && !process_.running();
  }

  bool busy() const { return job_.has_value(); }
  backup::WorkReport Progress() const {
    return process_.running() ? process_.Peek() : backup::WorkReport();
  }

 private:
  bool MayStart(const backup::Job& job) const {
    return from_standby_ ? link_.established().has_value()
                         : !job.takes_backup() || !link_.serves_partner();
  }

  std::optional<backup::WorkReport> Poll() {
    std::optional<backup::WorkReport> report = process_.Poll();
    if (from_standby_ && !report && !report_ && !link_.error().empty()) {
      process_.Kill();
      report.emplace().error = link_.error();
    }
    return report;
  }

  // Without a majority the job may have gone to another node, and pgBackRest locks only one host.
  static std::optional<backup::Job> Assigned(const backup::BackupState& backups,
                                             const NodeState& state) {
    const bool follows = state.cluster.appointment().node != state.self &&
                         OwnReport(state).pg == failover::PgState::kStandby;
    for (const auto& [id, job] : backups.jobs) {
      if (job.state == backup::JobState::kRunning && job.node == state.self &&
          job.boot == OwnReport(state).boot && backups.repository && state.HasQuorum() &&
          (!job.takes_backup() || LeadsBackups(state) || follows)) {
        return job;
      }
    }
    return std::nullopt;
  }

  void Start(const backup::Job& job, const backup::BackupState& backups, const NodeState& state,
             TaskHost& host) {
    if (!backups.repository) {
      return;
    }
    backup::WorkOrder order =
        NewWorkOrder(backup::WorkOrder::Action::kRunJob, *backups.repository, state, host);
    order.job = job;
    order.link = from_standby_ ? link_.established().value_or(order.link) : order.link;
    failover::Lsn& pinned = order.retention.pinned;
    for (const auto& [name, point] : backups.points) {
      pinned = point.pinned && (!pinned || point.lsn < pinned) ? point.lsn : pinned;
    }
    LogLine("backup job " + std::to_string(job.id) + " (" + NameOf(job.kind) + ") begins");
    process_.Start(order);
  }

  BackupProcess process_{"job"};
  BackupLink link_;
  std::optional<backup::Job> job_;
  bool from_standby_ = false;
  std::optional<backup::WorkReport> report_;
  StepProposer proposer_;
};

class BackupTask : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    using Action = backup::WorkOrder::Action;
    if (!state.current || host.node_identity().witness) {
      return state.Now() + kIdleInterval;
    }
    const backup::BackupState backups(state.cluster.records());
    const std::optional<backup::Repository> candidate = Candidate(backups, state);
    RemoveOldConfigs(backups, host.state_directory());
    if (runner_.Step(backups, state, host)) {
      current_.RepeatNow();  // it also removes what the job has left behind
    }
    current_.Step(backups.repository, Action::kCheck, state, host);
    candidate_.Step(candidate, LeadsBackups(state) ? Action::kCreate : Action::kCheck, state, host);
    const backup::WorkReport progress = runner_.Progress();
    host.Gossip(kNoChecksumsTopic, SettingInForce("data_checksums") == "off" ? "true" : "");
    host.Gossip(kBackupTopic, BackupGossip{WatchFusion(backups, state, host), candidate_.result(),
                                           progress.phase, progress.percent}
                                  .Encode());
    const bool deciding = backups.change && backups.change->refusal.empty();
    if ((backups.repository || deciding) && !proposer_.busy(state)) {
      if (const std::optional<failover::PutRecord> claim = ClaimBackupLead(state)) {
        proposer_.Propose(*claim, state, host);
      } else if (LeadsBackups(state)) {
        Schedule(state, host);
      }
    }
    const bool busy = deciding || runner_.busy() || current_.running();
    return state.Now() + (busy ? kOrderPoll : kIdleInterval);
  }

 private:
  static constexpr failover::TimeNs kIdleInterval = 1000 * failover::kMs;

  // The others look for the file that the leader leaves in it.
  static std::optional<backup::Repository> Candidate(const backup::BackupState& backups,
                                                     const NodeState& state) {
    const std::optional<backup::RepositoryChange>& change = backups.change;
    if (!change || !change->refusal.empty() || change->repository.location.empty()) {
      return std::nullopt;
    }
    const backup::CheckResult created =
        BackupGossip::Of(state, BackupLeader(state.cluster)).candidate;
    const bool ready = created.repository == change->repository.id && created.error.empty();
    return ready || LeadsBackups(state) ? std::optional(change->repository) : std::nullopt;
  }

  // The result of the repository's check, or why fusion tables do not reach the archive.
  backup::CheckResult WatchFusion(const backup::BackupState& backups, const NodeState& state,
                                  TaskHost& host) {
    constexpr failover::TimeNs kCutOverdue = 30'000 * failover::kMs;
    const shared::RosterRegister* fusion = shmem::FusionRegister();
    const bool ships = fusion != nullptr && backups.repository && LeadsBackups(state);
    ships_since_ = ships && ships_since_ != 0 ? ships_since_ : state.Now();
    if (!ships) {
      return current_.result();
    }
    const failover::RecordStore& records = state.cluster.records();
    const failover::Record* recorded = records.Find(backup::kConfigSpace, backup::kFusionChainKey);
    if (const failover::Lsn chain(fusion->chain.load());
        chain && !proposer_.busy(state) &&
        (recorded == nullptr || recorded->value != ToString(chain))) {
      proposer_.Propose(
          backup::Replace(records, backup::kConfigSpace, backup::kFusionChainKey, ToString(chain)),
          state, host);
    }
    if (state.Now() <
        std::max(ships_since_, static_cast<failover::TimeNs>(fusion->shipped_at_ns.load())) +
            kCutOverdue) {
      return current_.result();
    }
    return {current_.result().repository,
            "the redo of fusion tables does not reach the WAL; see system.fusion_members, "
            "max_worker_processes and the server log"};
  }

  // They hold secrets.
  void RemoveOldConfigs(const backup::BackupState& backups, const std::string& state_directory) {
    const bool deciding = backups.change && backups.change->refusal.empty();
    const std::pair<std::string, std::string> needed = {
        backups.repository ? std::to_string(backups.repository->id) : "",
        deciding ? std::to_string(backups.change->repository.id) : ""};
    if (std::exchange(configs_, needed) == needed) {
      return;
    }
    for (const char* folder : {backup::kBackupDirectory, backup::kSecondDirectory}) {
      std::error_code error;
      for (std::filesystem::directory_iterator file(state_directory + "/" + folder, error), end;
           !error && file != end; file.increment(error)) {
        const std::filesystem::path& path = file->path();
        if (path.extension() == ".conf" && path.stem() != needed.first &&
            path.stem() != needed.second) {
          std::filesystem::remove(path, error);
        }
      }
    }
  }

  void Schedule(const NodeState& state, TaskHost& host) {
    using Verification = failover::Settings::BackupVerification;
    const failover::Settings& settings = state.cluster.settings();
    backup::SchedulerFacts facts = {
        UnixMicroseconds(),
        {settings.backup_full_interval / 1000, settings.backup_differential_interval / 1000,
         settings.backup_incremental_interval / 1000, settings.backup_time_of_day / 1000,
         std::nullopt, DrillIntervalUs(settings)},
        BackupRunners(state),
        ArchiveModeInForce() != ArchiveMode::kOff};
    // The last backup and the WAL since are then all that a standby cluster can have.
    if (!state.cluster.IsPrimaryCluster() && !PartnerOffersLink(state)) {
      facts.schedule.full_us = facts.schedule.differential_us = facts.schedule.incremental_us = 0;
    }
    if (settings.backup_verification != Verification::kOff) {
      facts.schedule.verification = settings.backup_verification == Verification::kRestore
                                        ? backup::JobKind::kTestRestore
                                        : backup::JobKind::kChecksums;
    }
    if (std::optional<failover::PutRecord> write = NextWrite(state.cluster.records(), facts)) {
      write->epoch = state.cluster.appointment().epoch;
      proposer_.Propose(*write, state, host);
    }
  }

  RepositoryCheck current_{"check"};
  RepositoryCheck candidate_{"candidate"};
  JobRunner runner_;
  failover::TimeNs ships_since_ = 0;
  StepProposer proposer_;
  std::optional<std::pair<std::string, std::string>> configs_;
};

const RegisteredTask<BackupTask> kBackupTask;

}  // namespace
}  // namespace pgquorum::consensus
