// pgquorum.log_replication_events: the Raft leader enters changes of WAL streams in the audit log.
#include "bgworkers/consensus/task.h"
#include "cluster/policy/stream_events.h"

namespace pgquorum::consensus {
namespace {

class StreamAuditTask : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    if (!state.cluster.settings().log_replication_events || !state.IsLeader() || !state.current) {
      events_ = {};
    } else if (const auto event = events_.Next(state.cluster, state.peers, state.Now())) {
      // After a failure the stream still differs from its record, and comes up again.
      host.ProposeAudited(event->action, event->change, event->record, [](const Status&) {});
    }
    return state.Now() + kInterval;
  }

 private:
  static constexpr failover::TimeNs kInterval = 500 * failover::kMs;

  StreamEvents events_;
};

const RegisteredTask<StreamAuditTask> kStreamAuditTask;

}  // namespace
}  // namespace pgquorum::consensus
