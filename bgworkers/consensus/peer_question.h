// Both ends of a task's request to the same task on another node (Task::Answer).
#pragma once

#include <memory>
#include <string>

#include "bgworkers/consensus/registry.h"

namespace pgquorum::consensus {

// One request at a time, whose answer is polled for. It may be destroyed before that has come.
class PeerQuestion {
 public:
  void Ask(transport::Transport& transport, failover::NodeId node, std::string request,
           int timeout_ms);
  // From Ask() until its answer is taken.
  bool open() const { return mailbox_ != nullptr; }
  // The answer, once; nullopt until then.
  Outcome Take();

 private:
  struct Mailbox;

  std::shared_ptr<Mailbox> mailbox_;
};

// 42501 unless `caller` is a data node: a witness's machine may be trusted less. Without TLS
// callers have no name, and all pass.
Status CheckCallerHasData(const NodeState& state, const std::string& caller);

}  // namespace pgquorum::consensus
