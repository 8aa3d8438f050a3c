// This node's link to the other cluster of a pair: asks each of its nodes again and again, and
// keeps the files by which the server knows their keys.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>

#include "bgworkers/consensus/inbox.h"
#include "bgworkers/consensus/key_directory.h"
#include "bgworkers/consensus/registry.h"
#include "cluster/failover/partner_status.h"
#include "raftlog/runtime/task_thread.h"
#include "transport/client.h"

namespace pgquorum::consensus {

class PartnerLink {
 public:
  // Answers reach `peers` through `inbox`.
  PartnerLink(std::string state_directory, Inbox& inbox, failover::PeerViews& peers)
      : state_directory_(std::move(state_directory)), inbox_(inbox), peers_(peers) {}

  // Returns when the next request is due.
  failover::TimeNs Step(const NodeState& state, const KeyPair& own_key);

 private:
  // One request at a time, on a thread of its own: a silent node delays no other.
  struct Poller {
    std::unique_ptr<transport::PartnerClient> client;
    bool outdated = false;  // its node has changed or left
    bool asking = false;
    failover::TimeNs answered_at = 0;
    std::string error;
    raft::TaskThread thread;  // last: ends before what it uses
  };

  void Adopt(const failover::Partner& partner, const KeyPair& own_key);
  Status SaveKeys() const;
  Poller& PollerOf(failover::NodeId node);
  void OnAnswer(failover::NodeId node, Result<failover::PartnerStatus> answer);

  std::string state_directory_;
  Inbox& inbox_;
  failover::PeerViews& peers_;
  failover::Partner partner_;
  failover::PartnerRequest request_;
  failover::TimeNs save_due_ = 0;
  std::map<failover::NodeId, Poller> pollers_;
};

}  // namespace pgquorum::consensus
