// Replicates the roster of fusion instances for this node's fusion service. The leader also runs
// pgquorum.fusion_fence_command for evicted instances that nobody has proved dead.
#include <sys/eventfd.h>

#include "base/runtime/child_process.h"
#include "bgworkers/consensus/order_support.h"
#include "cachefusion/service/roster.h"
#include "backup/records.h"
#include "cluster/failover/feature_level.h"
#include "pgcommon/fusion_register.h"
#include "pgcommon/shmem.h"

namespace pgquorum::consensus {
namespace {

using failover::TimeNs;

constexpr char kRosterSpace[] = "fusion";
constexpr char kRosterKey[] = "roster";
constexpr uint32_t kVisibilityMapLevel = 2;

class FusionRosterTask : public Task {
 public:
  TimeNs Step(const NodeState& state, TaskHost& host) override {
    if (!state.current) {
      return state.Now() + kPollInterval;
    }
    const failover::Record* found = state.cluster.records().Find(kRosterSpace, kRosterKey);
    const failover::Record record = found != nullptr ? *found : failover::Record();
    shared::RosterRegister* shared = shmem::FusionRegister();
    if (shared != nullptr) {
      shared->has_repository = backup::ReadRepository(state.cluster.records()).has_value();
      Relay(*shared, record, state, host);
    }
    const bool fencing = FenceEvicted(record, state, host);
    return state.Now() + (shared != nullptr || fencing ? kPollInterval : kIdleInterval);
  }

 private:
  static constexpr TimeNs kPollInterval = 40 * failover::kMs;
  static constexpr TimeNs kIdleInterval = 1000 * failover::kMs;
  // An evicted instance that still works stops by itself. Also the pause after a failed command.
  static constexpr TimeNs kFenceDelay = 1000 * failover::kMs;

  void Put(TaskHost& host, uint64_t version, std::string_view value) {
    proposing_ = true;
    host.Propose(
        failover::PutRecord{kRosterSpace, kRosterKey, std::string(value), version, std::nullopt},
        [this](const Status&) { proposing_ = false; });
  }

  void Relay(shared::RosterRegister& shared, const failover::Record& record, const NodeState& state,
             TaskHost& host) {
    const failover::Settings& settings = state.cluster.settings();
    shared.standbys_join.store(settings.ha_mode == failover::Settings::HaMode::kRac);
    shared.has_fence_command.store(!settings.fusion_fence_command.empty());
    shared.all_know_visibility_map.store(
        !HasDataMemberBelow(kVisibilityMapLevel, state.cluster, state.peers));
    if (published_ != record.version) {
      published_ = record.version;
      shared.applied.Publish(shared::RosterValue::Of(record.version, record.value));
      eventfd_write(shared.wake_fd, 1);
    }
    const uint64_t sequence = shared.proposal.sequence();
    shared::RosterValue proposal;
    // Raft itself demands a majority.
    const bool quorate =
        settings.quorum_percentage <= 0.5 || state.HasQuorum(settings.quorum_percentage);
    const bool held_back = !quorate && sequence != proposal_seen_;
    if (!std::exchange(held_back_, held_back) && held_back) {
      LogLine("the fusion instances cannot change: too few voters answer for quorum_percentage");
    }
    if (quorate && !proposing_ && sequence != proposal_seen_ && shared.proposal.Read(proposal)) {
      proposal_seen_ = sequence;
      if (proposal.version == record.version) {
        Put(host, proposal.version, proposal.view());
      }
    }
  }

  // True while there is something to do.
  bool FenceEvicted(const failover::Record& record, const NodeState& state, TaskHost& host) {
    const std::string& command = state.cluster.settings().fusion_fence_command;
    Result<fusion::Roster> roster = fusion::DecodeRoster(record.value);
    const fusion::RosterEntry* evicted = nullptr;
    if (roster.ok() && state.IsLeader() && !command.empty()) {
      evicted = NextEvicted(roster.value());
    }
    if (evicted == nullptr || evicted->incarnation != target_) {
      child_.Kill();
      target_ = evicted != nullptr ? evicted->incarnation : fusion::Incarnation();
      stopped_ = false;
      run_at_ = state.Now() + kFenceDelay;
      return evicted != nullptr;
    }
    const std::string node = state.cluster.NameOf(failover::NodeId(evicted->node));
    if (const std::optional<ChildResult> result = child_.Poll()) {
      stopped_ = result->ok();
      run_at_ = state.Now() + kFenceDelay;
      LogLine("fusion_fence_command for " + node + ": " + result->Describe());
    }
    if (stopped_ && !proposing_) {
      roster.value().Fence(fusion::InstanceSet(fusion::InstanceSet::Bit(evicted->instance)));
      Put(host, record.version, fusion::EncodeRoster(roster.value()));
    } else if (!stopped_ && !child_.running() && state.Now() >= run_at_) {
      ChildCommand child = ChildCommand::Shell(command);
      child.environment["PGQUORUM_NODE"] = node;
      child.timeout =
          std::chrono::milliseconds(state.cluster.settings().fencing_timeout / failover::kMs);
      run_at_ = state.Now() + kFenceDelay;
      if (const Status started = child_.Start(child); !started.ok()) {
        LogLine(started.message());
      }
    }
    return true;
  }

  static const fusion::RosterEntry* NextEvicted(const fusion::Roster& roster) {
    for (const fusion::RosterEntry& entry : roster.entries) {
      if (entry.state == fusion::LifeState::kEvicted) {
        return &entry;
      }
    }
    return nullptr;
  }

  std::optional<uint64_t> published_;
  uint64_t proposal_seen_ = 0;
  bool proposing_ = false;
  bool held_back_ = false;

  fusion::Incarnation target_;
  ChildProcess child_;
  bool stopped_ = false;  // the command has succeeded for it
  TimeNs run_at_ = 0;
};

const RegisteredTask<FusionRosterTask> kFusionRosterTask;

}  // namespace
}  // namespace pgquorum::consensus
