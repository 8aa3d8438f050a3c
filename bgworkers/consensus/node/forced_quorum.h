// A forced quorum (docs/design/0011-forced-quorum.md): the order at a start, what a survivor says
// to those who were left out, and what becomes of a node that hears it.
#pragma once

#include <optional>
#include <string_view>

#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/node/peer_links.h"
#include "bgworkers/consensus/node/runtime.h"

namespace pgquorum::consensus {

class ForcedQuorum {
 public:
  ForcedQuorum(NodeRuntime& node, LocalServer& server, const PeerLinks& links)
      : node_(node), server_(server), links_(links) {}

  // Starts Raft, with the membership of the order if one waits and Raft accepts it.
  Status StartRaft();
  // This start has carried out an order.
  bool forced() const { return forced_; }

  void TellShutOut(failover::NodeId node, const identity::ForceOrder& order);
  void OnShutOut(failover::NodeId from, std::string_view body);
  void AnswerStatus(const transport::TransportCallbacks::Answer& answer) const;

 private:
  Result<std::optional<identity::ForceOrder>> ReadForceOrder() const;
  Status ForgetForceOrder(const identity::ForceOrder& order, const Status& refusal);

  NodeRuntime& node_;
  LocalServer& server_;
  const PeerLinks& links_;
  bool forced_ = false;
};

}  // namespace pgquorum::consensus
