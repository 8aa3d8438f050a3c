// The PostgreSQL server that this worker lives in, as the failover agent sees it: facts out,
// actions in (the contract is in cluster/failover/facts.h). No decision is taken here.
//
// Main thread of the worker only.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/status.h"
#include "bgworkers/consensus/config_fallback.h"
#include "bgworkers/consensus/disk_probe.h"
#include "bgworkers/consensus/mark_keeper.h"
#include "bgworkers/consensus/pledge_file.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/postgres/postgres_control.h"
#include "bgworkers/consensus/postgres/postgres_facts.h"
#include "bgworkers/consensus/postgres/postgres_promote.h"
#include "bgworkers/consensus/postgres/postgres_replay.h"
#include "bgworkers/consensus/postgres/postgres_slots.h"
#include "bgworkers/consensus/replay_backlog.h"
#include "bgworkers/consensus/slot_keeper.h"
#include "cluster/policy/health_checks.h"
#include "cluster/policy/stream_policy.h"
#include "cluster/failover/cluster_state.h"
#include "cluster/failover/facts.h"
#include "cluster/identity/identity.h"
#include "cluster/identity/timelines.h"

namespace pgquorum::consensus {

class LocalServer {
 public:
  struct Paths {
    std::string data_directory;
    std::string state_directory;
  };
  LocalServer(Paths paths, const identity::NodeIdentity& identity, bool tls,
              const failover::PeerViews& peers);

  // Reads pledge, mark and timelines; a damaged one quarantines the node.
  Status Open();

  // What is, read anew. `cluster` only turns member ids into addresses and names.
  const failover::LocalFacts& Refresh(failover::TimeNs now);
  const failover::LocalFacts& facts() const { return facts_; }
  const PostgresFacts& postgres() const { return gatherer_.last(); }
  uint64_t list_generation() const { return list_.generation; }

  // The oldest WAL that the upstream has by its own word; zero: not known. Before Refresh().
  void SetUpstreamFloor(Lsn floor) { upstream_floor_ = floor; }

  // Something that people should see to, shown with the health; empty: nothing.
  void SetWarning(std::string warning) { warning_ = std::move(warning); }

  // Why this server would be of no use as the primary; empty: nothing.
  void SetObstacle(std::string obstacle) { obstacle_ = std::move(obstacle); }

  // How long its disk may leave a server without an answer. Before Refresh().
  void SetDiskTimeout(failover::TimeNs timeout) { disk_timeout_ = timeout; }
  void SetHealthCheckFailures(int64_t limit) { health_checks_.SetLimit(limit); }

  void SetRoutersTag(uint64_t tag) { facts_.routers_tag = tag; }

  // For this node's report.
  void SetStalled(uint32_t stalled_ms) { facts_.stalled_ms = stalled_ms; }

  // Carries out one action; what could not be done stands in facts().detail and the log.
  void Execute(const failover::Action& action, const failover::ClusterState& cluster);

  // Gives an open gate the present lease deadline, rule and accepted lists. Every turn of the loop.
  void UpdateGate(failover::TimeNs lease_deadline, const failover::ClusterState& cluster);

  // Slots for all members; called when the membership or the reported positions changed.
  void ReconcileSlots(SlotPlan plan, const failover::ClusterState& cluster);

  // 0 without a lease.
  failover::TimeNs lease_deadline() const { return lease_deadline_; }

  // Asked before every promotion, which an error prevents.
  using PromotionCheck = std::function<Status(const failover::ClusterState&)>;
  void SetPromotionCheck(PromotionCheck check) { promotion_check_ = std::move(check); }

  ConfigFallback& config_fallback() { return config_fallback_; }
  SlotKeeper& failover_slots() { return failover_slots_; }

  // The administrator is stopping the server: others should take over at once.
  void WantStepDown() { step_down_ = true; }
  // The state directory says from now on that this node is closed: the server starts again, as one
  // that belongs to nobody.
  Status CloseForGood();
  // Of a standby, for a person: as `pg_ctl restart` does it. The program file and the configuration
  // are read anew.
  Status RestartOrderly(const std::string& reason);
  // A stop that was asked for above is under way: the loop must end soon.
  bool stopping() const { return stop_began_ != 0; }

 private:
  struct ListChange {
    failover::Epoch epoch;
    uint64_t version = 0;
    uint64_t generation = 0;
    uint32_t g = 0;
    std::vector<std::string> names = {};
    bool in_force = false;
    bool of_standby = false;  // ... as far as a standby needs it
    Lsn confirm_after = {};   // once in force: members must flush past this
    bool confirmed = false;
  };

  Status ReadStateFiles();
  void TakeTimelines(const identity::Timelines& durable);
  std::string TimelinesFile() const {
    return paths_.state_directory + "/" + identity::kTimelinesFile;
  }

  void RefreshRole(const PostgresFacts& pg);
  void RestartLostReplay(const PostgresFacts& pg);
  void ReadAhead(const PostgresFacts& pg);
  Status BeginPromotion(failover::Timeline timeline);
  void SuspendZeroFill(const failover::Appointment& appointment);
  void ResumeZeroFill(failover::TimeNs now);
  Status DiscardAbandonedTarget(failover::NodeId source, failover::Timeline next);
  void RefreshReplay(const PostgresFacts& pg);
  void RefreshReplayEnd(const PostgresFacts& pg);
  void RefreshDelay(failover::TimeNs now);
  void ResolveConflicts(failover::TimeNs now);
  void RefreshMark(const PostgresFacts& pg, failover::TimeNs now);
  void RefreshStreaming(const PostgresFacts& pg);
  void RefreshList(const PostgresFacts& pg);
  void RefreshPromotion(const PostgresFacts& pg);
  void RefreshHealth(const PostgresFacts& pg, failover::TimeNs now);
  void RefreshDisk(const PostgresFacts& pg, failover::TimeNs now);
  bool StartupProcessFollows() const;

  Status Do(const failover::CloseGate& a, const failover::ClusterState& cluster);
  Status Do(const failover::OpenGate& a, const failover::ClusterState& cluster);
  Status Do(const failover::Admit& a, const failover::ClusterState& cluster);
  Status Do(const failover::ClearUpstream& a, const failover::ClusterState& cluster);
  Status Do(const failover::StopReceiver& a, const failover::ClusterState& cluster);
  Status Do(const failover::SettleReplay& a, const failover::ClusterState& cluster);
  Status Do(const failover::WritePledge& a, const failover::ClusterState& cluster);
  Status Do(const failover::SetUpstream& a, const failover::ClusterState& cluster);
  Status Do(const failover::SetApplyDelay& a, const failover::ClusterState& cluster);
  Status Do(const failover::SetSyncList& a, const failover::ClusterState& cluster);
  Status Do(const failover::Promote& a, const failover::ClusterState& cluster);
  Status Do(const failover::WriteMarker& a, const failover::ClusterState& cluster);
  Status Do(const failover::NudgeStandbys& a, const failover::ClusterState& cluster);
  Status Do(const failover::Checkpoint& a, const failover::ClusterState& cluster);
  Status Do(const failover::DemoteRestart& a, const failover::ClusterState& cluster);
  Status Do(const failover::Rewind& a, const failover::ClusterState& cluster);
  Status Do(const failover::Reclone& a, const failover::ClusterState& cluster);
  Status Do(const failover::AcceptDataDirectory& a, const failover::ClusterState& cluster);
  Status Do(const failover::RejectDataDirectory& a, const failover::ClusterState& cluster);
  Status Do(const failover::MarkReadable& a, const failover::ClusterState& cluster);
  Status Do(const failover::ReplayArchive& a, const failover::ClusterState& cluster);

  Status PutGate(const failover::Rule& rule);
  Status ApplySettings();
  Status Restart(const std::string& reason, StopMode mode = StopMode::kImmediate);
  Status Repair(identity::Intent::Kind kind, failover::NodeId source, failover::Epoch epoch,
                const failover::ClusterState& cluster);
  Result<Upstream> UpstreamTo(failover::NodeId node, const std::string& application_name,
                              const failover::ClusterState& cluster) const;

  Paths paths_;
  identity::NodeIdentity identity_;
  bool tls_;
  const failover::PeerViews& peers_;

  FactGatherer gatherer_;
  SettingsFile settings_file_;
  ConfigFallback config_fallback_;
  PostgresSettings settings_;
  PledgeFile pledge_file_;
  MarkKeeper mark_;
  identity::Timelines timelines_;
  SurvivingPosition surviving_;
  Promotion promotion_;
  PromotionCheck promotion_check_;
  ReplayEndDetector replay_end_;
  ReplayBacklog backlog_;
  RewindRetention rewind_retention_;
  ListenerProbe probe_;
  DiskProbe disk_probe_;
  failover::TimeNs disk_timeout_ = failover::kNever;
  bool disk_hangs_ = false;
  HealthChecks health_checks_;
  failover::TimeNs process_look_at_ = 0;
  bool postmaster_stopped_ = false;
  bool cannot_fork_ = false;

  StreamJudge stream_judge_;
  Lsn upstream_floor_;

  failover::LocalFacts facts_;
  SlotKeeper failover_slots_{failover::NodeId(identity_.raft_node_id), facts_};
  failover::NodeId wanted_upstream_;
  failover::Timeline wanted_upstream_timeline_;
  ListChange list_;
  std::string list_text_;
  std::string obstacle_;
  std::string warning_;
  std::string repair_error_;  // of a repair that failed at this start
  failover::OpenGate gate_;
  failover::TimeNs lease_deadline_ = 0;
  uint64_t checkpoint_tag_asked_ = 0;
  Lsn checkpoint_from_;  // a checkpoint whose redo point is at or after this answers the request
  failover::TimeNs checkpoint_asked_at_ = 0;
  failover::TimeNs zero_fill_due_ = 0;
  Lsn read_ahead_at_;
  bool step_down_ = false;
  bool reached_local_end_ = false;       // in this boot, replay came to the end of the local WAL
  failover::TimeNs settle_asked_ = 0;    // 0: replay is settled, or nobody asked
  failover::TimeNs conflict_since_ = 0;  // 0: replay does not wait for a query
  failover::TimeNs cancel_due_ = 0;
  failover::TimeNs delayed_until_ = 0;
  failover::TimeNs stop_began_ = 0;
};

}  // namespace pgquorum::consensus
