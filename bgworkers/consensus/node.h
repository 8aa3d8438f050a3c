// One member at work: joins Raft, transport, the failover policies and the local server in the
// worker's main loop. Every decision is the policies'; this class moves facts, messages and entries
// between them.
//
// Main thread only, but for the closures that other threads post to the inbox (they run on the main
// thread too).
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/random.h"
#include "base/status.h"
#include "bgworkers/consensus/archive_keeper.h"
#include "bgworkers/consensus/certificates.h"
#include "bgworkers/consensus/partner_link.h"
#include "cluster/cluster_machine.h"
#include "bgworkers/consensus/inbox.h"
#include "bgworkers/consensus/key_directory.h"
#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/parameter_keeper.h"
#include "bgworkers/consensus/postgres/postgres_removed.h"
#include "bgworkers/consensus/registry.h"
#include "bgworkers/consensus/task.h"
#include "cluster/policy/stall_meter.h"
#include "cluster/failover/agent.h"
#include "cluster/failover/coordinator.h"
#include "cluster/failover/lease.h"
#include "transport/transport.h"
#include "cluster/identity/force_order.h"
#include "cluster/identity/identity.h"
#include "cluster/identity/peers.h"
#include "cluster/raft_settings.h"
#include "pgcommon/shmem.h"
#include "raftlog/runtime/host.h"
#include "raftlog/session_client.h"

namespace pgquorum::consensus {

// Raft's messages over the transport's raft channel.
class RaftTransport : public raft::Transport {
 public:
  explicit RaftTransport(std::unique_ptr<transport::Transport>& transport)
      : transport_(transport) {}
  void Send(raft::NodeId to, std::string bytes) override {
    if (!ready_.load(std::memory_order_acquire)) {
      return;
    }
    transport_->Send(to.value(), transport::Channel::kRaft, std::move(bytes));
  }

  // From now on the transport is there; called once.
  void SetReady() { ready_.store(true, std::memory_order_release); }

 private:
  std::unique_ptr<transport::Transport>& transport_;
  std::atomic<bool> ready_{false};
};

class Node final : private TaskHost {
 public:
  struct Options {
    std::string data_directory;
    std::string state_directory;
    identity::NodeIdentity identity;
    bool tls = true;
    raft_settings::Values raft;
  };

  // Opens the state directory and starts the threads (all signals blocked in them). A Status means
  // that this node cannot take part now; the worker ends and is started again.
  static Result<std::unique_ptr<Node>> Start(Options options);
  ~Node();

  // One turn of the main loop: runs what was posted, looks at the server, steps the policies until
  // they ask for nothing new, publishes. Returns when the next turn is due (CLOCK_BOOTTIME, ns).
  failover::TimeNs Turn();

  // Readable when something was posted.
  int wakeup_fd() const { return inbox_.fd(); }
  // The server is being stopped: tell the others, so that they need not find out. The node keeps
  // turning until finished().
  void BeginShutdown() { server_.WantStepDown(); }
  // Nobody needs this node any more: it is a standby, or the others have been told and taken over.
  bool finished() const {
    return agent_.state() != failover::AgentState::kPrimary || server_.stopping();
  }
  // The Raft log could not be written, or an invariant broke: the worker must end.
  const std::optional<Status>& fatal() const { return fatal_; }

 private:
  explicit Node(Options options);
  Status StartRaft();
  std::unique_ptr<raft::Host> MakeHost(const std::optional<identity::ForceOrder>& order);
  transport::TransportCallbacks TransportCallbacks();
  Status StartTransport();
  void Bootstrap();
  void KeepFailoverSlots(failover::TimeNs now);
  void ReconcileSlots();
  void WatchCertificates();
  void InspectServer(failover::TimeNs now);
  failover::TimeNs LookInterval(failover::TimeNs now);
  bool Settled() const;

  // node_messages.cpp
  void OnFrame(failover::NodeId from, transport::Channel channel, const std::string& payload);
  void OnPeerEvent(const transport::PeerEvent& event);
  struct PeerLog {
    std::string text;
    failover::TimeNs at = 0;
  };
  void LogPeer(const transport::PeerEvent& event, failover::TimeNs now);
  std::string NameOfPeer(uint64_t id) const;
  void ProbePeer(failover::NodeId node);
  void SendReport(failover::TimeNs now);
  void RunLease(failover::TimeNs now);
  void UpdatePeers();
  std::vector<transport::Peer> PeersToDial(const identity::Peers& file) const;

  // node_address.cpp
  failover::MemberInfo ReportedInfo(const failover::Member& member) const;
  void RecordNewAddresses();

  // node_keys.cpp
  std::string PkiDirectory() const;
  Status LoadKeys();
  void PinKeys();
  void ReportKeyProblem(const Status& status);
  void OnAnnouncement(const std::string& announcement);
  void FollowKeys();
  void MaintainKeys();
  void ProposeKeyRecord();
  void NoteNewCertificate(bool usable);
  void UseNewCertificate();
  void PinUpstream();
  std::string CertificateObstacle() const;
  void RecordJoinerKey(transport::JoinResponse response, const transport::JoinAnswer& answer,
                       std::function<bool()> wanted);

  // node_archive.cpp
  void KeepArchive(failover::TimeNs now);

  // node_force.cpp
  Result<std::optional<identity::ForceOrder>> ReadForceOrder() const;
  void Force(const identity::ForceOrder& order, raft::HostOptions& options) const;
  Status ForgetForceOrder(const identity::ForceOrder& order, const Status& refusal);
  void AddShutOut(std::vector<transport::Peer>& peers) const;
  void TellShutOut(failover::NodeId node, const identity::ForceOrder& order);
  void OnShutOut(failover::NodeId from, std::string_view body);
  void AnswerStatus(const transport::TransportCallbacks::Answer& answer) const;

  // node_steps.cpp
  void CatchUp(failover::TimeNs now);
  bool StepAgent(failover::TimeNs now);
  bool StepCoordinator(failover::TimeNs now);
  failover::Lsn UpstreamFloor() const;
  failover::RaftView ViewRaft() const;
  void Propose(const failover::Command& command);
  void ChangeRaft(const failover::RaftChange& change);

  // node_requests.cpp
  struct Waiting {
    shared::RequestSlot* slot = nullptr;
    failover::RequestId request;       // answered when this one has an outcome
    Completion completion = {};        // answered when this has an outcome
    failover::NodeId restarting = {};  // answered when this one has another boot id than this
    failover::BootId boot = {};
    std::function<bool(const NodeState&)> ends_session = {};
  };
  void TakeRequests();
  void HandleRequest(shared::RequestSlot* slot);
  void RunCommand(shared::RequestSlot* slot);
  void ServeView(shared::RequestSlot* slot);
  // What applying the command would answer now; changes nothing.
  Status Rehearse(const failover::Command& command) const;
  void SetPriority(shared::RequestSlot* slot);
  // Proposes in this worker's session: carried out once, and repeated until it is answered or not
  // `wanted` any more.
  void ProposeOnce(const failover::Command& command, std::function<bool()> wanted,
                   std::function<void(const Result<failover::ApplyResult>&)> done);
  void ProposeFor(shared::RequestSlot* slot, const failover::Command& command,
                  std::function<void(const failover::ApplyResult&)> applied,
                  const failover::Change& change = {});
  failover::Command WithAudit(failover::AuditEvent event,
                              const std::optional<failover::Command>& command) const;
  // For a request that is carried out without a Raft entry; does not wait for a quorum.
  void Audit(const shared::RequestSlot* slot, const failover::Change& change);
  void ProposeAgain(failover::TimeNs now);
  void AnswerFinished();
  bool AnswerIfFinished(const Waiting& waiting);

  // node_failover.cpp
  void RequestFailover(shared::RequestSlot* slot, failover::RequestKind kind);
  bool AnswerIfFailedOver(const Waiting& waiting);

  // node_settings.cpp
  void ConfirmLeaderReads();

  // node_tasks.cpp
  NodeState State() const;
  void Propose(const failover::Command& command, Done done) override;
  void ProposeAudited(const std::string& action, const failover::Change& change,
                      const failover::Command& command, Done done) override;
  void Gossip(const std::string& topic, std::string value) override;
  void RefuseClients(shared::Refusal reason, bool refuse) override;
  LocalServer& server() override { return server_; }
  transport::Transport& peer_transport() override { return *transport_; }
  raft::Host& raft_host() override { return *host_; }
  const identity::NodeIdentity& node_identity() const override { return options_.identity; }
  const std::string& state_directory() const override { return options_.state_directory; }

  // node_join.cpp
  void CreateJoinToken(shared::RequestSlot* slot);
  void OnJoin(const transport::JoinRequest& request, const transport::JoinAnswer& answer);
  void SendJoinerOn(const transport::JoinAnswer& answer);
  void AnswerJoin(const transport::JoinRequest& request, const transport::JoinAnswer& answer,
                  const Result<failover::ApplyResult>& applied);

  // node_restart.cpp
  void RestartNode(shared::RequestSlot* slot);
  void RestartAnswered(shared::RequestSlot* slot, failover::BootId boot, const Status& status);
  void OnRestart(const std::string& caller, const std::string& request,
                 const transport::TransportCallbacks::Answer& answer);
  void ObeyRestart(const std::string& by) override;

  // node_publish.cpp
  void Publish(failover::TimeNs now);
  void FillMember(shared::MemberView& out, const failover::Member& member,
                  failover::TimeNs now) const;

  Options options_;
  failover::NodeId self_;
  Random random_;
  Inbox inbox_;
  ClusterMachine machine_;
  failover::PeerViews peers_;
  LocalServer server_;
  ParameterKeeper parameters_;
  KeyDirectory keys_;
  ArchiveKeeper archive_;
  PartnerLink partner_link_{options_.state_directory, inbox_, peers_};
  failover::Agent agent_;
  failover::Coordinator coordinator_;
  failover::LeaseHolder lease_;
  std::unique_ptr<raft::Host> host_;
  std::unique_ptr<transport::Transport> transport_;
  RaftTransport raft_transport_{transport_};

  std::shared_ptr<const failover::ClusterState> cluster_;
  std::map<failover::NodeId, PeerLog> peer_logs_;
  failover::AgentOutput agent_out_;
  std::string last_detail_;
  std::string waiting_for_;  // the coordinator's, for people
  uint64_t coordinated_term_ = 0;
  failover::TimeNs leader_since_ = 0;
  uint64_t worker_id_ = 0;
  uint64_t report_sequence_ = 0;
  failover::TimeNs report_due_ = 0;
  bool report_now_ = false;  // something happened that the others must hear of at once
  failover::TimeNs agent_due_ = 0;
  failover::TimeNs coordinator_due_ = 0;
  failover::TimeNs publish_due_ = 0;
  failover::TimeNs slots_due_ = 0;
  failover::TimeNs inspection_due_ = 0;
  // When the main loop turned last. It may hang, for its log can be on a disk that does; the host's
  // threads go on, and would keep a leadership that nobody acts upon.
  std::atomic<failover::TimeNs> turned_at_{0};
  StallMeter stalls_;
  failover::TimeNs turn_due_ = 0;
  uint64_t published_index_ = 0;
  uint64_t peers_index_ = 0;
  identity::Peers peers_file_;
  // Since this worker started, the applied state has reached what a leader had committed.
  bool current_ = false;
  failover::TimeNs catch_up_due_ = 0;
  uint64_t lease_renewals_ = 0;
  uint64_t lease_lapses_ = 0;
  failover::TimeNs lease_deadline_ = 0;
  failover::TimeNs busy_since_ = 0;      // 0: calm
  failover::TimeNs settling_until_ = 0;  // 0: not about to become the primary
  std::vector<Waiting> waiting_;
  TaskRunner tasks_;
  std::map<std::string, std::string> gossip_;
  RemovedMembers removed_members_;
  raft::SessionClient session_;
  failover::TimeNs repeat_due_ = 0;
  bool bootstrap_proposed_ = false;
  bool confirming_reads_ = false;
  std::optional<CertificateWatch> certificates_;  // none without TLS
  std::string certificate_warning_;
  KeyPair own_key_;                 // in use; empty if its files are not usable
  std::optional<KeyPair> new_key_;  // of new certificate files that are not in use yet
  uint64_t keys_index_ = 0;         // the applied index that keys_ has seen
  bool key_record_pending_ = false;
  std::string key_problem_;  // the last one logged
  std::optional<Status> fatal_;
  bool forced_ = false;  // this start has carried out an order
};

// First byte of a payload on the lease channel.
inline constexpr char kLeaseRequest = 1;
inline constexpr char kLeaseGrant = 2;
inline constexpr char kShutOut = 3;  // a forced quorum went on without the receiver

}  // namespace pgquorum::consensus
