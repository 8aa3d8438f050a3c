// The node as the host of tasks.
#pragma once

#include <string>
#include <utility>

#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/node/agent_driver.h"
#include "bgworkers/consensus/node/proposer.h"
#include "bgworkers/consensus/node/restarter.h"
#include "bgworkers/consensus/node/runtime.h"
#include "bgworkers/consensus/task.h"

namespace pgquorum::consensus {

class NodeTaskHost final : public TaskHost {
 public:
  NodeTaskHost(NodeRuntime& node, LocalServer& server, Proposer& proposer, AgentDriver& agent,
               Restarter& restarter)
      : node_(node), server_(server), proposer_(proposer), agent_(agent), restarter_(restarter) {}

  void Propose(const failover::Command& command, Done done) override {
    proposer_.Propose(command, std::move(done));
  }
  void ProposeAudited(const std::string& action, const failover::Change& change,
                      const failover::Command& command, Done done) override;
  void Gossip(const std::string& topic, std::string value) override {
    agent_.Gossip(topic, std::move(value));
  }
  void RefuseClients(shared::Refusal reason, bool refuse) override;
  void ObeyRestart(const std::string& by) override { restarter_.ObeyRestart(by); }

  LocalServer& server() override { return server_; }
  transport::Transport& peer_transport() override { return node_.peer_transport(); }
  raft::Host& raft_host() override { return node_.raft_host(); }
  const identity::NodeIdentity& node_identity() const override { return node_.identity(); }
  const std::string& state_directory() const override { return node_.options().state_directory; }

 private:
  NodeRuntime& node_;
  LocalServer& server_;
  Proposer& proposer_;
  AgentDriver& agent_;
  Restarter& restarter_;
};

}  // namespace pgquorum::consensus
