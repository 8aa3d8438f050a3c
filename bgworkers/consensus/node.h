// One member at work: the worker's main loop, and the routing of what the transport delivers. The
// jobs are the classes of node/; this class owns them and fixes their order. Every decision is the
// policies'.
//
// Main thread only, but for the closures that other threads post to the inbox (they run on the main
// thread too).
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "bgworkers/consensus/leader_reads.h"
#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/node/agent_driver.h"
#include "bgworkers/consensus/node/coordinator_driver.h"
#include "bgworkers/consensus/node/forced_quorum.h"
#include "bgworkers/consensus/node/join_service.h"
#include "bgworkers/consensus/node/key_keeper.h"
#include "bgworkers/consensus/node/lease_keeper.h"
#include "bgworkers/consensus/node/login_keeper.h"
#include "bgworkers/consensus/node/peer_links.h"
#include "bgworkers/consensus/node/proposer.h"
#include "bgworkers/consensus/node/publisher.h"
#include "bgworkers/consensus/node/request_server.h"
#include "bgworkers/consensus/node/restarter.h"
#include "bgworkers/consensus/node/runtime.h"
#include "bgworkers/consensus/node/server_maintenance.h"
#include "bgworkers/consensus/node/task_host.h"
#include "bgworkers/consensus/partner_link.h"
#include "bgworkers/consensus/postgres/postgres_removed.h"
#include "bgworkers/consensus/task.h"
#include "cluster/policy/stall_meter.h"

namespace pgquorum::consensus {

class Node {
 public:
  using Options = NodeOptions;

  // Opens the state directory and starts the threads (all signals blocked in them). A Status means
  // that this node cannot take part now; the worker ends and is started again.
  static Result<std::unique_ptr<Node>> Start(Options options);
  ~Node();

  // One turn of the main loop: runs what was posted, looks at the server, steps the policies until
  // they ask for nothing new, publishes. Returns when the next turn is due (CLOCK_BOOTTIME, ns).
  failover::TimeNs Turn();

  // Readable when something was posted.
  int wakeup_fd() { return node_.inbox().fd(); }
  // The server is being stopped: tell the others, so that they need not find out. The node keeps
  // turning until finished().
  void BeginShutdown() { server_.WantStepDown(); }
  // Nobody needs this node any more: it is not the primary, and commits do not wait for it.
  bool finished() const {
    const bool acknowledges = agent_.state() == failover::AgentState::kFollowing &&
                              node_.cluster().rule().IsSync(node_.self());
    return (agent_.state() != failover::AgentState::kPrimary && !acknowledges) ||
           server_.stopping();
  }
  // Nobody has taken over. True while the last WAL is on its way into the archive.
  bool DrainArchive(failover::TimeNs now) {
    return agent_.state() == failover::AgentState::kPrimary && maintenance_.DrainArchive(now);
  }
  // The Raft log could not be written, or an invariant broke: the worker must end.
  const std::optional<Status>& fatal() const { return node_.fatal(); }

 private:
  explicit Node(Options options);
  Status StartTransport();
  transport::TransportCallbacks TransportCallbacks();
  void OnFrame(failover::NodeId from, transport::Channel channel, const std::string& payload,
               failover::TimeNs arrived);
  void OnPeerEvent(const transport::PeerEvent& event);
  bool StepAgent(failover::TimeNs now);
  failover::TimeNs LookInterval(failover::TimeNs now);
  bool Settled() const;

  // Each uses only those above it.
  NodeRuntime node_;
  LocalServer server_;
  Proposer proposer_{node_};
  PeerLinks links_{node_};
  LeaseKeeper lease_{node_};
  ForcedQuorum forced_quorum_{node_, server_, links_};
  Restarter restarter_{node_, server_};
  CoordinatorDriver coordinator_{node_, server_};
  KeyKeeper keys_{node_, proposer_, links_, coordinator_};
  JoinService joins_{node_, proposer_, keys_};
  RequestServer requests_{node_, server_, proposer_, joins_, restarter_};
  ServerMaintenance maintenance_{node_, server_, proposer_, keys_, restarter_};
  LoginKeeper logins_{node_};
  AgentDriver agent_{node_, server_, lease_, maintenance_.parameters(), logins_.logins()};
  Publisher publisher_{node_, server_, agent_, coordinator_, lease_};
  NodeTaskHost task_host_{node_, server_, proposer_, agent_, restarter_};
  LeaderReadConfirmer leader_reads_{node_.self(), node_.machine(), node_.inbox(), server_};
  PartnerLink partner_link_{node_.options().state_directory, node_.inbox(), node_.mutable_peers()};
  TaskRunner tasks_;
  RemovedMembers removed_members_;

  StallMeter stalls_;
  failover::TimeNs turn_due_ = 0;
  failover::TimeNs slots_due_ = 0;
  failover::TimeNs busy_since_ = 0;  // 0: calm
};

}  // namespace pgquorum::consensus
