// Proposes entries in this worker's Raft session, from any member.
#pragma once

#include <functional>
#include <optional>

#include "bgworkers/consensus/node/runtime.h"
#include "raftlog/session_client.h"

namespace pgquorum::consensus {

class Proposer {
 public:
  explicit Proposer(NodeRuntime& node);

  // The command is carried out once, and repeated until it is answered or not `wanted` any more.
  // `done` is called once, possibly before this returns, and sees the state after the entry.
  void ProposeOnce(const failover::Command& command, std::function<bool()> wanted,
                   std::function<void(const Result<failover::ApplyResult>&)> done);
  // The same for ten seconds.
  void Propose(const failover::Command& command, std::function<void(const Status&)> done);
  failover::Command WithAudit(failover::AuditEvent event,
                              const std::optional<failover::Command>& command) const;
  // Every turn: repeats what has no answer yet.
  void ProposeAgain(failover::TimeNs now);

 private:
  NodeRuntime& node_;
  raft::SessionClient session_;
  failover::TimeNs repeat_due_ = 0;
};

}  // namespace pgquorum::consensus
