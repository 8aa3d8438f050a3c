// Join tokens, and nodes that want to join (through the transport).
#pragma once

#include <functional>

#include "bgworkers/consensus/node/key_keeper.h"
#include "bgworkers/consensus/node/proposer.h"
#include "bgworkers/consensus/node/runtime.h"

namespace pgquorum::consensus {

class JoinService {
 public:
  JoinService(const NodeRuntime& node, Proposer& proposer, KeyKeeper& keys)
      : node_(node), proposer_(proposer), keys_(keys) {}

  void CreateJoinToken(shared::RequestSlot* slot);
  void OnJoin(const transport::JoinRequest& request, const transport::JoinAnswer& answer);

 private:
  void SendJoinerOn(const transport::JoinAnswer& answer);
  void AnswerJoin(const transport::JoinRequest& request, const transport::JoinAnswer& answer,
                  const Result<failover::ApplyResult>& applied);
  void RecordJoinerKey(transport::JoinResponse response, const transport::JoinAnswer& answer,
                       std::function<bool()> wanted);

  const NodeRuntime& node_;
  Proposer& proposer_;
  KeyKeeper& keys_;
};

}  // namespace pgquorum::consensus
