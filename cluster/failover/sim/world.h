// The simulator: the shipped agent, coordinator, lease, state machine and Raft core on every node,
// over a model of PostgreSQL and of a disk, and a network that misbehaves. One seed gives one run,
// always the same.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <queue>
#include <set>
#include <span>
#include <string>
#include <unordered_set>
#include <vector>

#include "base/random.h"
#include "cluster/failover/sim/coverage.h"
#include "cluster/failover/sim/node.h"

namespace pgquorum::failover::sim {

inline constexpr TimeNs kChaos = 12'000 * kMs;     // faults happen
inline constexpr TimeNs kPatience = 60'000 * kMs;  // until then everything must have healed

// Deliberate defects of the world, that is, of what the worker has to do around the policies.
struct WorldBugs {
  bool pledge_not_durable = false;  // a restart forgets it
  bool foreign_forgotten = false;   // nobody remembers a promotion by hand
  bool foreign_sent = false;        // a node that was promoted by hand goes on sending WAL
  bool ack_after_lease = false;  // a commit that has its quorum is answered whatever the lease says
  bool no_mark = false;          // a directory put back from a copy is taken for the own one
  bool archive_hidden = false;   // a node that replays the archive counts as stopped
  // No defect: whether outages are measured too. A defect is to be caught by what it breaks.
  bool figures = true;
};

class World {
 public:
  World(uint64_t seed, const WorldBugs& bugs, Coverage& coverage, bool trace);
  // The whole run: bootstrap, chaos, healing. Empty, or what went wrong.
  std::string Run();

 private:
  void Bootstrap();
  bool RunUntil(TimeNs until, const std::function<bool()>& stop = {});
  Node* SettledPrimary();
  bool AllJoined();
  void RunCalm();

  enum class Domain : uint8_t { kWorld, kWorker, kPg };
  struct Event {
    NodeId node;
    Domain domain;
    uint64_t life;
    std::function<void()> run;
  };
  // The queue orders these; what happens stays where it is in events_.
  struct Due {
    TimeNs at;
    uint64_t order;
    std::size_t event;
  };
  struct Later {
    bool operator()(const Due& a, const Due& b) const {
      return a.at != b.at ? a.at > b.at : a.order > b.order;
    }
  };

  // world.cpp
  Node& At(NodeId id) { return nodes_[id.value() - 1]; }
  void After(TimeNs delay, Node& node, Domain domain, std::function<void()> run);
  void AfterWorld(TimeNs delay, std::function<void()> run);
  void Enqueue(TimeNs at, Event event);
  bool StepEvent();
  TimeNs Clock(const Node& node) const;
  TimeNs Latency(const Node& from, const Node& to);
  bool Reaches(const Node& from, const Node& to) const;
  bool RaftPortCut(const Node& node) const;
  void Send(Node& from, Node& to, Domain domain, std::function<void()> deliver);
  void Trace(const std::string& text);
  void Fail(const std::string& what);

  // sim_raft.cpp
  void RaftStart(Node& node);
  void RaftStop(Node& node);
  void RaftTick(Node& node);
  void RaftPump(Node& node);
  void RaftCarry(Node& node, raft::Output& out);
  void RaftSend(Node& node, const raft::Message& message);
  void RaftSync(Node& node);
  void RaftNote(Node& node, const raft::Persist& persist);
  void RaftApply(Node& node, const raft::Entry& entry);
  void RaftSnapshot(Node& node);
  void RaftRestore(Node& node);
  void RaftPropose(Node& node, const Command& command);
  void RaftChangeMembers(Node& node, const RaftChange& change);
  RaftView ViewRaft(const Node& node) const;
  bool IsLeader(const Node& node) const;

  // sim_pg.cpp
  void PgStop(Node& node);
  void PgStart(Node& node, TimeNs delay);
  void JudgeLastLife(Node& node);
  void PgCrash(Node& node, TimeNs down);
  History PgWalOnDisk(const Node& node) const;
  History PgHistory(const Node& node) const;
  uint64_t PgEnd(const Node& node) const;
  bool PgGivesData(const Node& node) const;
  void PgConnect(Node& node);
  void PgDisconnect(Node& node);
  void PgStream(Node& upstream, NodeId standby);
  void PgReceive(Node& node, uint64_t connection, const std::vector<Record>& records,
                 std::size_t from);
  void PgFlushed(Node& upstream, NodeId standby, uint64_t connection, uint64_t lsn);
  void PgWrite(Node& node, uint64_t row);
  void PgFlush(Node& node);
  void PgRelease(Node& node);
  bool PgQuorum(const Node& node, uint64_t lsn) const;
  void PgPromote(Node& node, Timeline timeline, bool by_hand);
  void PgRepair(Node& node, NodeId source, bool rewind);
  void PgRepairEnd(Node& node, NodeId source, bool rewind);
  void ClientWrite(Node& node);

  // sim_worker.cpp
  void WorkerStart(Node& node);
  void WorkerStop(Node& node);
  void PumpSoon(Node& node);
  void Pump(Node& node);
  TimeNs StepAgent(Node& node, TimeNs clock);
  TimeNs StepCoordinator(Node& node, TimeNs clock);
  LocalFacts Facts(Node& node);
  // sim_actions.cpp
  void Carry(Node& node, const Action& action);
  void Soon(Node& node, uint64_t low_us, uint64_t high_us, std::function<void()> run);
  void Do(Node& node, const CloseGate& a);
  void Do(Node& node, const OpenGate& a);
  void Do(Node& node, const Admit& a);
  void Do(Node& node, const ClearUpstream& a);
  void Do(Node& node, const StopReceiver& a);
  void Do(Node& node, const SettleReplay& a);
  void Do(Node& node, const WritePledge& a);
  void Do(Node& node, const SetUpstream& a);
  void Do(Node& node, const SetApplyDelay& a);
  void Do(Node& node, const SetSyncList& a);
  void Do(Node& node, const Promote& a);
  void Do(Node& node, const WriteMarker& a);
  void Do(Node& node, const NudgeStandbys& a);
  void Do(Node& node, const Checkpoint& a);
  void Do(Node& node, const DemoteRestart& a);
  void Do(Node& node, const Rewind& a);
  void Do(Node& node, const Reclone& a);
  void Do(Node& node, const AcceptDataDirectory& a);
  void Do(Node& node, const RejectDataDirectory& a);
  void Do(Node& node, const MarkReadable& a);
  void Do(Node& node, const ReplayArchive& a);
  void FetchFromArchive(Node& node, std::shared_ptr<const std::vector<Record>> archive);

  void SendReport(Node& node);
  void SendLease(Node& node, const LeaseRequest& request);
  void Heartbeat(Node& node);
  void NotifyReset(Node& node);
  void KillNode(Node& node, TimeNs down);
  void SwitchOff(Node& node);

  // sim_checks.cpp
  void CommitGlobally(const raft::Entry& entry);
  void NoteCommitted(const Appointment& was, Epoch was_epoch, bool was_settled);
  void CheckQuorum(const Node& node, uint64_t row);
  void CheckPromotion(const Node& node, Timeline timeline);
  void CheckCommitStart(const Node& node);
  void CheckAcknowledged(const Node& node, uint64_t row);
  void CheckSettled();
  void CheckRule(const Node& node);
  std::string CheckEnd();
  bool Holds(const Node& node, uint64_t row) const;
  bool LossAllowed() const { return ever_async_ || accepted_loss_ || majority_lost_; }

  // sim_chaos.cpp, sim_scenarios.cpp
  struct Fault;
  static std::span<const Fault> Faults();
  void PlanChaos();
  void Chaos();
  void Carry(const Fault& fault);
  void Heal();
  void SetForAll(const std::string& key, const std::string& value);
  TimeNs Ms(uint64_t low, uint64_t high);
  Node& AnyNode() { return nodes_[rng_.Below(nodes_.size())]; }
  void Cut(const Node& from, const Node& to, TimeNs time);
  void CutOff(const Node& node, TimeNs time);
  void CutRaftPort(Node& node, TimeNs time);
  void PromoteByHand(Node& node, TimeNs unnoticed);
  void Slow(const Node& from, const Node& to, TimeNs most, TimeNs time);
  void Quarantine(Node& node, TimeNs time);
  void Once(TimeNs patience, std::function<bool()> when, std::function<void()> then);
  void InChaos(TimeNs delay, std::function<void()> run);
  std::vector<Node*> Standbys();
  Node* DivergedVoter();
  void KeepUp(const Node& primary, const Node& holder);
  void PromoteUnnoticed(Node& twin, Node& follower);
  void KillAppointed(Epoch epoch);
  bool FaultKill(Node& node, Node& other);
  bool FaultKillAll(Node& node, Node& other);
  bool FaultBackend(Node& node, Node& other);
  bool FaultWorkerKilled(Node& node, Node& other);
  bool FaultWorkerStopped(Node& node, Node& other);
  bool FaultLateGrants(Node& node, Node& other);
  bool FaultNodeStopped(Node& node, Node& other);
  bool FaultCutOff(Node& node, Node& other);
  bool FaultOneWay(Node& node, Node& other);
  bool FaultLink(Node& node, Node& other);
  bool FaultSlow(Node& node, Node& other);
  bool FaultPromotedByHand(Node& node, Node& other);
  bool FaultPointedByHand(Node& node, Node& other);
  bool FaultQuarantine(Node& node, Node& other);
  bool FaultRestored(Node& node, Node& other);
  bool FaultDiskFull(Node& node, Node& other);
  bool FaultRecycled(Node& node, Node& other);
  bool FaultReplayHeld(Node& node, Node& other);
  bool FaultSetting(Node& node, Node& other);
  bool FaultMemberRemoved(Node& node, Node& other);
  bool FaultSwitchover(Node& node, Node& other);
  bool FaultStuckSwitchover(Node& node, Node& other);
  bool FaultForced(Node& node, Node& other);
  bool FaultCandidateDies(Node& node, Node& other);
  bool FaultStaleVoter(Node& node, Node& other);
  bool FaultTrickedVoter(Node& node, Node& other);
  bool FaultLastHolders(Node& node, Node& other);
  bool FaultLongTail(Node& node, Node& other);
  bool FaultFrozenCandidate(Node& node, Node& other);
  bool FaultAllDiverged(Node& node, Node& other);
  bool FaultForeignTail(Node& node, Node& other);
  bool FaultTimelineTwice(Node& node, Node& other);
  bool FaultOldBackup(Node& node, Node& other);
  bool FaultObstructed(Node& node, Node& other);

  // sim_force_quorum.cpp
  bool FaultForceQuorum(Node& node, Node& other);
  void ForceQuorumOn(const std::vector<Node*>& survivors);
  identity::ForceOrder OrderFor(const Node& heir);
  void ForgetLost(const raft::test::ModelDisk& disk);

  // sim_topology.cpp
  void PlanTopology();
  void Reshape(Node& asked);
  void ChangeRole(Node& asked, NodeId node, bool voting);
  void ChangeTag(Node& asked, NodeId node, const std::string& name, const std::string& value);
  void Delay(Node& asked, Node& node);
  void Reinitialize(Node& asked, Node& node);
  void CheckAppointment(const ClusterState& cluster, const Appoint& appoint);
  void LiftExclusions();
  bool HasExpectedShape(const Node& primary);
  void ReplayOnSchedule(Node& node);
  void CheckStandbyLoss();

  // sim_regions.cpp
  void Stretch();
  void CutRegionOff(std::size_t region, TimeNs time);
  std::vector<Node*> FollowersIn(std::size_t region);
  Node* AwaitSuccessor(const Node& primary, TimeNs patience);
  void LosePrimaryAlone(Node& primary);
  void LoseRemoteRegion(Node& primary);
  void LoseHomeRegion(Node& primary);
  void LoseHomeRegionAfterStall(Node& primary);
  bool HasRegionalVoters(const Node& primary);
  void CheckRemoteCopy(const Node& primary, uint64_t row);
  void CheckBoundedLoss(const std::unordered_set<uint64_t>& rows);

  // sim_gray.cpp
  bool PortAdmits(const Node& server, const Node& client) const;
  void SetPort(Node& node, Port port);
  bool StepLogins(Node& node, TimeNs clock);
  bool FaultPort(Node& node, Node& other);
  void CheckGrayFailure();
  void ExpectStays(Node& primary, const char* although);
  void ExpectReplaced(Node& node, TimeNs within, const char* why);
  void ImpairPrimary(Node& primary);
  void LoseHoldersDuringLockout(Node& primary);
  void ImpairEverybody(Node& primary);
  void SwitchOverToBacklog(Node& primary);
  void SwitchOverBesideDeadNode(Node& primary);
  void ImpairAppointee(Node& primary);
  void LosePowerWhileLagging(Node& primary);
  void LosePrimaryBesideBacklog(Node& primary);
  void RevertOnlyHolder(Node& primary);
  void RevertPrimary(Node& primary);
  void RequestSwitchover(Node& asked, NodeId target);

  // sim_reads.cpp
  void NoteReads(const Node& node);
  void CheckReadsLast(const Node& primary);
  void LoseMajority();

  // sim_figures.cpp
  bool CanFailOver();
  void CheckFigures();
  bool Calm();
  void DefaultSettings();
  std::string Describe();

  // sim_clients.cpp
  void AddClients();
  void ProposeCreate(const CreateCluster& create);
  void Join(Node& node);
  void RequestVerb(bool force, bool accept_loss);

  uint64_t seed_;
  WorldBugs bugs_;
  Coverage& coverage_;
  bool trace_;
  Random rng_;
  TimeNs now_ = 1'000'000 * kMs;
  uint64_t order_ = 0;
  uint64_t unique_ = 0;
  std::priority_queue<Due, std::vector<Due>, Later> queue_;
  std::vector<Event> events_;
  std::vector<std::size_t> free_events_;
  std::vector<Node> nodes_;
  using Link = std::pair<uint64_t, uint64_t>;       // (from, to), one way
  std::map<Link, TimeNs> cuts_;                     // until when
  std::map<uint64_t, TimeNs> raft_port_cut_;        // its worker reaches nobody; PostgreSQL does
  std::map<Link, std::pair<TimeNs, TimeNs>> slow_;  // extra latency, until when
  TimeNs last_slow_arrival_ = 0;
  std::string violation_;
  bool chaos_ = false;
  bool clients_ = false;
  bool reshaped_ = seed_ % 10 == 2 || seed_ % 10 == 6;  // the run has sim_topology.cpp's changes
  bool stretched_ = seed_ % 10 == 4;                    // ... sim_regions.cpp's
  // ... and sim_gray.cpp's. In the other runs the members make no logins, as in older releases.
  bool gray_ = seed_ % 10 == 1 || seed_ % 10 >= 8;
  bool two_voters_ = seed_ % 20 == 13;
  bool writes_paused_ = false;
  bool remote_ack_promised_ = false;
  std::map<uint64_t, TimeNs> acknowledged_rows_;
  bool keep_exclusions_ = false;
  TimeNs acknowledged_at_ = 0;

  // What was committed, and the checks' view of it.
  std::vector<raft::Entry> committed_;
  ClusterState global_;
  std::map<Epoch, TimeNs> revoked_at_;                 // when each was revoked
  std::set<std::pair<uint64_t, uint32_t>> leave_;      // (boot, timeline) that may be promoted
  std::unordered_set<uint64_t> must_last_;             // rows acknowledged or read
  std::map<NodeId, std::vector<uint64_t>> read_rows_;  // on former primaries, since the last settle
  NodeId settled_;                                     // primary of the latest settled appointment
  bool first_ack_of_settled_ = false;
  bool ever_async_ = false;
  TimeNs longest_lease_ = 0;
  uint64_t joined_ = 0;            // the highest node id that was given
  bool removed_ = false;           // a member left
  uint64_t snapshot_entries_ = 0;  // a Raft snapshot is taken after so many; 0: never
  std::map<Epoch, Rule> rule_of_;  // the latest version of each epoch's
  bool accepted_loss_ = false;
  bool loss_ordered_ = false;   // ... by an administrator, so without a bound
  bool force_quorum_ = false;   // happened in this run
  bool majority_lost_ = false;  // ... and nobody has settled since
  bool no_copy_left_ = false;   // ... and those that are left are all half-repaired
};

}  // namespace pgquorum::failover::sim
