// Answers the tickets that sessions with read_from_leader draw in shared memory.
#pragma once

#include "bgworkers/consensus/inbox.h"
#include "bgworkers/consensus/local_server.h"
#include "cluster/cluster_machine.h"
#include "raftlog/runtime/host.h"

namespace pgquorum::consensus {

class LeaderReadConfirmer {
 public:
  LeaderReadConfirmer(failover::NodeId self, const ClusterMachine& machine, Inbox& inbox,
                      const LocalServer& server)
      : self_(self), machine_(machine), inbox_(inbox), server_(server) {}

  // Every turn. One read index at a time serves all tickets that were drawn before it.
  void ConfirmLeaderReads(raft::Host& host);

 private:
  failover::NodeId self_;
  const ClusterMachine& machine_;
  Inbox& inbox_;
  const LocalServer& server_;
  bool confirming_reads_ = false;
};

}  // namespace pgquorum::consensus
