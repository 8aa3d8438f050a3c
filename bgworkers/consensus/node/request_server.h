// Requests from SQL, through shared memory, and those of them that wait for their answer.
#pragma once

#include <functional>
#include <vector>

#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/node/join_service.h"
#include "bgworkers/consensus/node/proposer.h"
#include "bgworkers/consensus/node/restarter.h"
#include "bgworkers/consensus/node/runtime.h"

namespace pgquorum::consensus {

class RequestServer {
 public:
  RequestServer(NodeRuntime& node, const LocalServer& server, Proposer& proposer,
                JoinService& joins, Restarter& restarter)
      : node_(node), server_(server), proposer_(proposer), joins_(joins), restarter_(restarter) {}

  void TakeRequests();
  void AnswerFinished();

 private:
  struct Waiting {
    shared::RequestSlot* slot = nullptr;
    failover::RequestId request;       // answered when this one has an outcome
    Completion completion = {};        // answered when this has an outcome
    failover::NodeId restarting = {};  // answered when this one has another boot id than this
    failover::BootId boot = {};
    std::function<bool(const NodeState&)> ends_session = {};
  };

  void HandleRequest(shared::RequestSlot* slot);
  void RunCommand(shared::RequestSlot* slot);
  void ServeView(shared::RequestSlot* slot);
  void SetPriority(shared::RequestSlot* slot);
  void RequestFailover(shared::RequestSlot* slot, failover::RequestKind kind);
  // Asked of any member, judged there, carried out by the node itself.
  void RestartNode(shared::RequestSlot* slot);
  void RestartAnswered(shared::RequestSlot* slot, failover::BootId boot, const Status& status);

  // What applying the command would answer now; changes nothing.
  Status Rehearse(const failover::Command& command) const;
  void ProposeFor(shared::RequestSlot* slot, const failover::Command& command,
                  std::function<void(const failover::ApplyResult&)> applied,
                  const failover::Change& change = {});
  // For a request that is carried out without a Raft entry; does not wait for a quorum.
  void Audit(const shared::RequestSlot* slot, const failover::Change& change);
  bool AnswerIfFinished(const Waiting& waiting);
  bool AnswerIfFailedOver(const Waiting& waiting);

  NodeRuntime& node_;
  const LocalServer& server_;
  Proposer& proposer_;
  JoinService& joins_;
  Restarter& restarter_;
  std::vector<Waiting> waiting_;
};

}  // namespace pgquorum::consensus
