#include "cluster/fencing/test/simulation.h"

#include <algorithm>
#include <array>
#include <memory>
#include <utility>
#include <vector>

#include "base/random.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/test/fixture.h"
#include "cluster/fencing/fencer.h"
#include "cluster/fencing/watchdog_keeper.h"

namespace pgquorum::fencing::sim {
namespace {

using failover::ClusterState;
using failover::Command;
using failover::Fence;
using failover::kMs;
using failover::NodeId;
using failover::NodeReport;
using failover::TimeNs;

constexpr TimeNs kTick = 100 * kMs;
constexpr TimeNs kSecond = 1000 * kMs;
constexpr TimeNs kFaultsEnd = 25 * kSecond;
constexpr TimeNs kRunEnd = 60 * kSecond;
constexpr failover::Position kWalEnd{failover::Timeline(2), failover::Lsn(500)};

struct ModelDevice : WatchdogDevice {
  const TimeNs* now = nullptr;
  bool broken = false;
  TimeNs timeout = 0;
  TimeNs expires = 0;  // 0: disarmed

  std::string Probe(const std::string& /*path*/) override { return ""; }
  std::string Arm(const std::string& /*path*/, uint32_t timeout_s) override {
    timeout = timeout_s * kSecond;
    return broken ? "busy" : Feed();
  }
  std::string Feed() override {
    expires = *now + timeout;
    return "";
  }
  void Disarm() override { expires = 0; }
  bool armed() const override { return expires != 0; }
};

struct Worker {
  Worker(NodeId id, WatchdogDevice& device) : coordinator(id), fencer(id), keeper(id, device) {}

  failover::Coordinator coordinator;
  Fencer fencer;
  WatchdogKeeper keeper;
  failover::PeerViews peers;
  failover::RaftView raft;  // term 0: it does not believe that it leads
  std::map<NodeId, std::pair<AgentAction, TimeNs>> calls;
  TimeNs lease = 0;
};

struct Machine {
  NodeId id;
  bool on = true;
  bool hung = false;     // nothing runs
  bool stuck = false;    // the worker runs, but the server cannot be stopped
  bool stopped = false;  // its server was shut down cleanly
  bool cut = false;
  bool primary = false;
  bool excused = false;  // it has drained for a switchover
  failover::BootId boot;
  bool fenced_by_hand = false;  // by its last fence
  TimeNs heard_leader = 0;
  TimeNs impaired_at = 0;      // when it last was hung or stuck
  TimeNs power_fenced_at = 0;  // when the log last held a power fence for it
  std::shared_ptr<const ClusterState> view;
  ModelDevice device;
  std::unique_ptr<Worker> worker;

  bool runs() const { return on && !hung && !stopped; }
  bool reachable() const { return runs() && !cut; }
};

class World {
 public:
  World(uint64_t seed, Bug bug)
      : random_(seed), bug_(bug), by_power_(seed % 2 == 0), shutdowns_(seed % 4 == 2) {
    log_.Group();
    Commit(by_power_ ? failover::SetSetting{"pgquorum.fencing_method", "power_management"}
                     : failover::SetSetting{"pgquorum.watchdog_mode", "required"});
    Commit(failover::SetSetting{"pgquorum.watchdog_timeout", "4000"});
    Commit(failover::SetSetting{"pgquorum.fencing_delay", "500"});
    for (uint64_t id = 1; id <= machines_.size(); ++id) {
      Machine& machine = At(NodeId(id));
      machine.id = NodeId(id);
      machine.device.now = &now_;
      Commit(failover::PutRecord{
          kAgentSpace, failover::NodeKey(machine.id), Encode(FenceAgent{"agent", {}, {}}), {}, {}});
      machine.view = committed_;
      Restart(machine);
    }
    machines_[0].boot = log_.state.appointment().boot;
    machines_[0].primary = true;
    machines_[1].device.broken = random_.Chance(1, 4);
  }

  Outcome Run() {
    for (now_ = kTick; now_ < kRunEnd && outcome_.violation.empty(); now_ += kTick) {
      if (now_ > kFaultsEnd + 5 * kSecond && Serves()) {
        return outcome_;
      }
      if (now_ >= kFaultsEnd) {
        Heal();
      } else if (now_ > kSecond) {
        Disturb();
      }
      RunRaft();
      for (Machine& machine : machines_) {
        RunMachine(machine);
      }
      Check();
    }
    Require(false, "no primary after healing");
    return outcome_;
  }

 private:
  Machine& At(NodeId id) { return machines_.at(id.value() - 1); }
  Machine& Any() { return machines_.at(random_.Below(machines_.size())); }
  void Note(const std::string& what) { ++outcome_.happened[what]; }
  void Require(bool holds, const std::string& violation) {
    if (!holds && outcome_.violation.empty()) {
      outcome_.violation = violation;
    }
  }
  bool Serves() {
    const ClusterState& state = log_.state;
    return !state.recruiting() && state.appointment().settled && At(state.rule().primary).primary;
  }

  void Commit(const Command& command) {
    const NodeId old = log_.state.rule().primary;
    if (!log_.Apply(command).status.ok()) {
      return;
    }
    committed_ = std::make_shared<const ClusterState>(log_.state);
    const auto* revoke = std::get_if<failover::Revoke>(&command);
    if (revoke != nullptr && revoke->reason == failover::Reason::kSwitchover) {
      At(old).excused = true;
      Note("switchover");
    }
  }

  // The watchdog stays as it is, as after a crash of the server.
  void Restart(Machine& machine) {
    machine.primary = machine.excused = machine.hung = machine.stuck = false;
    machine.boot = failover::BootId(++boots_);
    machine.worker = std::make_unique<Worker>(machine.id, machine.device);
  }
  void SwitchOff(Machine& machine) {
    Restart(machine);
    machine.device.Disarm();
    machine.on = false;
  }

  void Disturb() {
    Machine& primary = At(log_.state.rule().primary);
    const bool all_well = std::ranges::all_of(machines_, &Machine::reachable);
    const uint64_t draw = random_.Below(200);
    if (draw < 2 && all_well) {
      primary.hung = true;
    } else if (draw < 5 && all_well) {
      primary.cut = true;
      primary.stuck = random_.Chance(1, 2);
    } else if (draw < 6 && primary.runs() && !primary.stuck) {
      Restart(primary);
    } else if (draw < 8) {
      Fence fence;
      fence.by = "admin";
      fence.power = random_.Chance(1, 2);
      const NodeId node = Any().id;
      if (log_.state.records().InSpace(failover::kFenceSpace).empty()) {
        proposals_.emplace_back(PutFence(log_.state, node, fence));
      }
    } else if (draw < 11) {
      Repair(Any());
    } else if (draw < 21) {
      leader_ = NodeId();
    } else if (shutdowns_) {
      StopOrStart(primary, draw, all_well);
    }
  }

  void StopOrStart(Machine& primary, uint64_t draw, bool all_well) {
    if (draw < 60 && all_well && Serves() &&
        log_.state.records().InSpace(failover::kFenceSpace).empty()) {
      ShutDown(primary);
    } else if (draw < 26 && primary.stopped) {
      primary.stopped = false;
    } else if (draw < 23 && !primary.reachable()) {
      RestartStandby();
    }
  }

  // Its last report says so. A standby that is down at that moment starts again without it.
  void ShutDown(Machine& primary) {
    NodeReport last = ReportOf(primary);
    last.wants_step_down = bug_ != Bug::kShutdownNotAnnounced;
    for (Machine& peer : machines_) {
      peer.worker->peers[primary.id] = {last, now_, true, 0, false};
      if (!peer.primary && random_.Chance(2, 3)) {
        Restart(peer);
      }
    }
    primary.device.Disarm();
    Restart(primary);
    primary.stopped = true;
    Note("shutdown");
  }

  // It forgets what it has seen of the primary.
  void RestartStandby() {
    if (Machine& machine = Any(); machine.reachable() && !machine.primary) {
      Restart(machine);
    }
  }

  void Repair(Machine& machine) {
    machine.on = true;
    machine.hung = machine.stuck = machine.stopped = machine.cut = false;
    if (IsFenced(log_.state, machine.id)) {
      proposals_.emplace_back(PutFence(log_.state, machine.id, std::nullopt));
    }
  }
  void Heal() {
    for (Machine& machine : machines_) {
      Repair(machine);
    }
  }

  void RunRaft() {
    const bool majority = std::ranges::count_if(machines_, &Machine::reachable) >= 2;
    if (leader_ && (!majority || !At(leader_).reachable() || At(leader_).worker->raft.term == 0)) {
      leader_ = NodeId();
    }
    if (Machine& candidate = Any(); !leader_ && majority && candidate.reachable()) {
      Elect(candidate);
    }
    for (const Command& command : std::exchange(proposals_, {})) {
      if (leader_) {
        Commit(command);
      }
    }
    for (Machine& machine : machines_) {
      if (leader_ && machine.reachable()) {
        machine.view = committed_;
        machine.heard_leader = now_;
      }
      // A deposed leader that is cut off takes a second to notice.
      if (machine.id != leader_ && (!machine.cut || now_ > machine.heard_leader + kSecond)) {
        machine.worker->raft.term = 0;
      }
    }
  }
  void Elect(Machine& machine) {
    leader_ = machine.id;
    failover::RaftView& raft = machine.worker->raft;
    raft.term = ++term_;
    raft.caught_up = true;
    raft.leader_since = now_;
    raft.voters = {1, {failover::kA, failover::kB, failover::kC}, {}};
  }

  void RunMachine(Machine& machine) {
    machine.impaired_at = machine.hung || machine.stuck ? now_ : machine.impaired_at;
    if (machine.device.armed() && now_ >= machine.device.expires) {
      Require(now_ < machine.impaired_at + kSecond, "a working machine was reset");
      Note("reset");
      SwitchOff(machine);
      machine.on = true;
    }
    if (!machine.runs()) {
      return;
    }
    RunServer(machine);
    const NodeReport report = ReportOf(machine);
    for (Machine& peer : machines_) {
      if (&peer == &machine || (machine.reachable() && peer.reachable())) {
        peer.worker->peers[machine.id] = {report, now_, true, 0, false};
      }
    }
    RunCoordinator(machine);
    RunFencer(machine);
  }

  static bool Appointed(const Machine& machine, const ClusterState& state) {
    return Leads(state, machine.id) && state.appointment().boot == machine.boot;
  }
  WatchdogInputs WatchdogView(const Machine& machine) const {
    const TimeNs lease = bug_ == Bug::kFeedWithoutLease ? failover::kNever : machine.worker->lease;
    return {*machine.view, "device", true, machine.primary, lease, now_};
  }

  void RunServer(Machine& machine) {
    Worker& worker = *machine.worker;
    const bool appointed = Appointed(machine, *machine.view);
    if (appointed && !machine.primary && !IsFenced(*machine.view, machine.id)) {
      machine.primary =
          bug_ == Bug::kPromoteUnarmed || worker.keeper.BeforePromotion(WatchdogView(machine)).ok();
      Require(!machine.primary || by_power_ || machine.device.armed(), "promoted unarmed");
      Note(machine.primary ? "promotion" : "promotion refused");
    }
    if (appointed && leader_ && machine.reachable()) {
      worker.lease = now_ + machine.view->settings().lease_duration;
    }
    const WatchdogOutput out = worker.keeper.Step(WatchdogView(machine));
    if (out.record && machine.reachable()) {
      proposals_.emplace_back(*out.record);
    }
    const bool lapsed = now_ > worker.lease + machine.view->settings().demote_timeout;
    const bool demote = !appointed || lapsed || (out.demote && bug_ != Bug::kNoDemotion);
    if (machine.primary && demote && !machine.stuck) {
      machine.device.Disarm();
      Restart(machine);
    }
  }

  // All nodes have the same WAL: what is lost or kept is the failover simulator's subject.
  static NodeReport ReportOf(const Machine& machine) {
    const ClusterState& state = *machine.view;
    const failover::Appointment& appointment = state.appointment();
    NodeReport report;
    report.node = machine.id;
    report.boot = machine.boot;
    report.known_epoch = state.highest_epoch();
    report.history = {{}, kWalEnd.timeline, kWalEnd.lsn};
    report.whole = true;
    report.receive_age_ms = 5000;
    report.pg = machine.primary ? failover::PgState::kPrimary : failover::PgState::kStandby;
    if (machine.primary) {
      const failover::FailoverRequest* request = state.PendingRequest();
      report.drained = request != nullptr && request->draining ? request->verb.id : report.drained;
      report.marker = {appointment.timeline, kWalEnd.lsn};
      report.list_epoch = state.rule().epoch;
      report.list_version = state.rule().version;
      report.list_confirmed = true;
    } else if (state.recruiting()) {
      report.pledge_epoch = state.highest_epoch();
      report.pledge_position = kWalEnd;
    } else if (Leads(state, machine.id)) {
      report.wants_resume = true;
    } else if (!IsFenced(state, machine.id)) {
      report.receiver_running = true;
      report.upstream = appointment.node;
      report.upstream_timeline = report.receive_timeline = appointment.timeline;
      report.receive_lsn = kWalEnd.lsn;
    }
    return report;
  }

  void RunCoordinator(Machine& machine) {
    Worker& worker = *machine.worker;
    if (machine.id != leader_ || worker.raft.term == 0) {
      return;
    }
    std::shared_ptr<const ClusterState> state = machine.view;
    if (bug_ == Bug::kNoWaitForOldPrimary) {
      failover::Log blind = log_;
      blind.Apply(failover::SetSetting{"pgquorum.fencing_mode", "manual"});
      blind.Apply(failover::SetSetting{"pgquorum.watchdog_mode", "off"});
      state = std::make_shared<const ClusterState>(blind.state);
    }
    for (Command& command :
         worker.coordinator.Step({*state, worker.peers, worker.raft, now_, now_ / 1000})
             .proposals) {
      proposals_.push_back(std::move(command));
    }
  }

  void RunFencer(Machine& machine) {
    Worker& worker = *machine.worker;
    FencerInputs in{{*machine.view, worker.peers, now_}, worker.raft.term, now_ / 1000, {}};
    const ClusterState& state = *machine.view;
    if (bug_ == Bug::kUnseenIsFailure && state.recruiting() &&
        !worker.peers[state.recruiting()->from].report) {
      worker.peers[state.recruiting()->from].report.emplace().boot = state.appointment().boot;
    }
    std::erase_if(worker.calls, [&](const auto& call) {
      if (now_ >= call.second.second) {
        in.results[call.first] = CallAgent(At(call.first), call.second.first);
      }
      return in.results.contains(call.first);
    });
    FencerOutput out = worker.fencer.Step(in);
    if (bug_ != Bug::kCallOutlivesFence) {
      std::erase_if(worker.calls,
                    [&](const auto& call) { return !worker.fencer.Awaits(call.first); });
    }
    for (const auto& [node, action] : out.calls) {
      const uint64_t ticks = random_.Below(action == AgentAction::kOff ? 30 : 3);
      worker.calls[node] = {action, now_ + static_cast<TimeNs>(ticks) * kTick};
    }
    for (FencerOutput::Proposal& proposal : out.proposals) {
      const auto* record = std::get_if<failover::PutRecord>(&proposal.command);
      const bool forwarded = record != nullptr && record->space == failover::kDepartureSpace &&
                             worker.raft.term == 0 && machine.reachable();
      if ((machine.id == leader_ || forwarded) &&
          (record != nullptr || bug_ != Bug::kFencedPrimaryStays)) {
        Note(proposal.change.new_value.substr(0, proposal.change.new_value.find(':')));
        proposals_.push_back(std::move(proposal.command));
      }
    }
    if (out.hand_over && machine.id == leader_ && At(out.hand_over).reachable()) {
      Note("hand over");
      Elect(At(out.hand_over));
    }
  }

  // A switch may fail, or succeed without effect. Its status is true.
  AgentResult CallAgent(Machine& target, AgentAction action) {
    if (action == AgentAction::kStatus) {
      return {target.on && bug_ != Bug::kStatusNotAsked ? kPowerIsOn : kPowerIsOff, "status"};
    }
    if (random_.Chance(3, 5)) {
      return {random_.Chance(1, 2) ? 0 : 1, "no effect"};
    }
    Require(now_ <= target.power_fenced_at + 2 * kSecond, "powered off without a fence");
    Require(!target.on || !target.stopped || target.fenced_by_hand,
            "powered off after a clean shutdown");
    SwitchOff(target);
    return {0, "off"};
  }

  void Check() {
    const ClusterState& state = log_.state;
    const auto acts = [](const Machine& machine) { return machine.primary && !machine.excused; };
    Require(std::ranges::count_if(machines_, acts) <= 1, "two primaries");
    for (Machine& machine : machines_) {
      const Fence fence = FindFence(state, machine.id).value_or(Fence());
      machine.power_fenced_at = fence.power ? now_ : machine.power_fenced_at;
      machine.fenced_by_hand =
          IsFenced(state, machine.id) ? !fence.by.empty() : machine.fenced_by_hand;
      Require(fence.attempts <= state.settings().fencing_attempts, "too many attempts");
    }
    const bool overdue = Serves() && IsFenced(state, state.rule().primary) &&
                         std::ranges::all_of(machines_, &Machine::reachable);
    fenced_primary_ticks_ = overdue ? fenced_primary_ticks_ + 1 : 0;
    Require(fenced_primary_ticks_ * kTick < 5 * kSecond, "a fenced primary serves");
  }

  Random random_;
  Bug bug_;
  bool by_power_;   // otherwise by a required watchdog
  bool shutdowns_;  // primaries are also shut down cleanly
  TimeNs now_ = 0;
  failover::Log log_;
  std::shared_ptr<const ClusterState> committed_;
  std::vector<Command> proposals_;
  NodeId leader_;
  uint64_t term_ = 0;
  uint64_t boots_ = 100;
  int fenced_primary_ticks_ = 0;
  std::array<Machine, 3> machines_;
  Outcome outcome_;
};

}  // namespace

Outcome Run(uint64_t seed, Bug bug) {
  return World(seed, bug).Run();
}

}  // namespace pgquorum::fencing::sim
