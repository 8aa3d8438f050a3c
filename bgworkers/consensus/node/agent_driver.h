// The turn of the failover agent: the server's facts and the reports in, actions and this node's
// report out.
#pragma once

#include <map>
#include <string>

#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/node/lease_keeper.h"
#include "bgworkers/consensus/node/runtime.h"
#include "bgworkers/consensus/parameter_keeper.h"
#include "cluster/failover/agent.h"

namespace pgquorum::consensus {

class AgentDriver {
 public:
  AgentDriver(NodeRuntime& node, LocalServer& server, LeaseKeeper& lease,
              const ParameterKeeper& parameters, const failover::Logins& logins)
      : node_(node),
        server_(server),
        lease_(lease),
        parameters_(parameters),
        logins_(logins),
        agent_(node.self()),
        worker_id_(node.NextRandom()) {}

  // True when something was asked for, so that another look at the facts is due.
  bool StepAgent(failover::TimeNs now);
  void PinUpstream();
  // As TaskHost::Gossip().
  void Gossip(const std::string& topic, std::string value);

  failover::AgentState state() const { return agent_.state(); }
  // Of the last step: the others must hear of it at once; when the next one is due.
  bool report_now() const { return agent_out_.report_now; }
  failover::TimeNs due() const { return agent_out_.wake_at; }

 private:
  failover::Lsn UpstreamFloor() const;
  void PutOwnReport(const failover::LocalFacts& facts, failover::TimeNs now);

  NodeRuntime& node_;
  LocalServer& server_;
  LeaseKeeper& lease_;
  const ParameterKeeper& parameters_;
  const failover::Logins& logins_;
  failover::Agent agent_;
  failover::AgentOutput agent_out_;
  std::string last_detail_;
  failover::TimeNs settling_until_ = 0;  // 0: not about to become the primary
  uint64_t worker_id_;
  uint64_t report_sequence_ = 0;
  uint64_t reverts_handled_ = 0;
  std::map<std::string, std::string> gossip_;
};

}  // namespace pgquorum::consensus
