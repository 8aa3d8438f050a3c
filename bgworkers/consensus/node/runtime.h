// The threads of a member, Raft's host and the transport, and what the member knows through them:
// the applied state and its peers' reports.
//
// Main thread only, unless said otherwise. Other threads post closures to the inbox.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "base/random.h"
#include "base/status.h"
#include "bgworkers/consensus/inbox.h"
#include "bgworkers/consensus/registry.h"
#include "cluster/cluster_machine.h"
#include "cluster/identity/force_order.h"
#include "cluster/identity/identity.h"
#include "cluster/raft_settings.h"
#include "pgcommon/shmem.h"
#include "raftlog/runtime/host.h"
#include "transport/transport.h"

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

struct NodeOptions {
  std::string data_directory;
  std::string state_directory;
  identity::NodeIdentity identity;
  bool tls = true;
  raft_settings::Values raft;
};

class NodeRuntime {
 public:
  explicit NodeRuntime(NodeOptions options);

  // May be repeated after a failure.
  Status StartRaft(const std::optional<identity::ForceOrder>& order);
  // After StartRaft(). Between the two the transport is told its peers and their keys.
  void CreateTransport(transport::TransportCallbacks callbacks);
  Status StartTransport();
  // Ends the threads. Nothing that was posted runs afterwards.
  void Stop();

  // Any thread.
  const NodeOptions& options() const { return options_; }
  const identity::NodeIdentity& identity() const { return options_.identity; }
  failover::NodeId self() const { return self_; }
  std::string PkiDirectory() const;
  Inbox& inbox() { return inbox_; }
  const ClusterMachine& machine() const { return machine_; }
  raft::Host& raft_host() { return *host_; }
  std::shared_ptr<const raft::HostStatus> raft_status() const { return host_->status(); }
  // How often Raft found that this node went back in time.
  uint64_t reverts() const { return reverts_.load(); }
  transport::Transport& peer_transport() { return *transport_; }

  // The applied state as of the last Refresh(), which ends the life of the reference.
  const failover::ClusterState& cluster() const { return *cluster_; }
  void Refresh() { cluster_ = machine_.published(); }
  // Since this worker started, the applied state has reached what a leader had committed.
  bool current() const { return current_; }
  void CatchUp(failover::TimeNs now);
  const failover::PeerViews& peers() const { return peers_; }
  failover::PeerViews& mutable_peers() { return peers_; }
  NodeState State() const;

  uint64_t NextRandom() { return random_.Next(); }
  void NoteTurn(failover::TimeNs now) { turned_at_.store(now); }
  // The worker must end.
  void Fail(Status reason) { fatal_ = std::move(reason); }
  const std::optional<Status>& fatal() const { return fatal_; }

 private:
  std::unique_ptr<raft::Host> MakeHost(const std::optional<identity::ForceOrder>& order);

  NodeOptions options_;
  failover::NodeId self_;
  Random random_;
  Inbox inbox_;
  ClusterMachine machine_;
  failover::PeerViews peers_;
  std::unique_ptr<raft::Host> host_;
  std::unique_ptr<transport::Transport> transport_;
  RaftTransport raft_transport_{transport_};

  std::shared_ptr<const failover::ClusterState> cluster_;
  bool current_ = false;
  failover::TimeNs catch_up_due_ = 0;
  // When the main loop turned last. It may hang, for its log can be on a disk that does; the host's
  // threads go on, and would keep a leadership that nobody acts upon.
  std::atomic<failover::TimeNs> turned_at_{0};
  std::atomic<uint64_t> reverts_{0};
  std::optional<Status> fatal_;
};

}  // namespace pgquorum::consensus
