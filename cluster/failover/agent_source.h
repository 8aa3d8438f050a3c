// Which node a following standby streams from: the one that its tag replicatefrom names while that
// works, and otherwise the primary.
#pragma once

#include "cluster/failover/ids.h"

namespace pgquorum::failover {

struct AgentInputs;

class SourceChooser {
 public:
  // Call at every step. `present` is the node that the standby follows now; zero for none.
  NodeId Choose(const AgentInputs& in, NodeId self, NodeId present);

 private:
  bool Starves(const AgentInputs& in);

  NodeId wanted_;
  Lsn reached_;
  TimeNs starving_since_ = 0;  // 0: WAL arrives, or there is none to receive
  TimeNs retry_at_ = 0;
  TimeNs retry_pause_ = 0;
};

}  // namespace pgquorum::failover

#include "base/pure.h"
