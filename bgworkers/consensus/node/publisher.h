// What the SQL views see: the applied state and the newest reports, copied to shared memory.
#pragma once

#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/node/agent_driver.h"
#include "bgworkers/consensus/node/coordinator_driver.h"
#include "bgworkers/consensus/node/lease_keeper.h"
#include "bgworkers/consensus/node/runtime.h"
#include "pgcommon/raft_metrics.h"

namespace pgquorum::consensus {

class Publisher {
 public:
  Publisher(const NodeRuntime& node, const LocalServer& server, const AgentDriver& agent,
            const CoordinatorDriver& coordinator, const LeaseKeeper& lease)
      : node_(node), server_(server), agent_(agent), coordinator_(coordinator), lease_(lease) {}

  // Publishes after a report or an applied entry, and when it is due.
  void Step(failover::TimeNs now, bool reported);
  failover::TimeNs due() const { return publish_due_; }

 private:
  void Publish(failover::TimeNs now);
  void FillMember(shared::MemberView& out, const failover::Member& member,
                  failover::TimeNs now) const;

  const NodeRuntime& node_;
  const LocalServer& server_;
  const AgentDriver& agent_;
  const CoordinatorDriver& coordinator_;
  const LeaseKeeper& lease_;
  failover::TimeNs publish_due_ = 0;
  uint64_t published_index_ = 0;
  shared::RaftMetricsView raft_metrics_ = {};
};

}  // namespace pgquorum::consensus
