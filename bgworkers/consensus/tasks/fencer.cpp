// Carries out what fencing::Fencer decides while this node leads Raft.
#include "pgcommon/pg.h"

#include <map>
#include <memory>

#include "bgworkers/consensus/fence_agent_call.h"
#include "bgworkers/consensus/task.h"
#include "bgworkers/consensus/wall_clock.h"
#include "cluster/fencing/fencer.h"
#include "raftlog/runtime/host.h"

namespace pgquorum::consensus {
namespace {

class FencerTask final : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    if (!fencer_) {
      fencer_ = std::make_unique<fencing::Fencer>(state.self);
    }
    const fencing::FencerOutput out =
        fencer_->Step({{state.cluster, state.peers, state.Now()},
                       state.current && state.IsLeader() ? state.raft->term.value() : 0,
                       UnixMicroseconds(),
                       TakeResults(state)});
    std::erase_if(calls_, [this](const auto& call) { return !fencer_->Awaits(call.first); });
    for (const auto& [node, action] : out.calls) {
      ereport(LOG, (errmsg("pgquorum: calling the fence agent of node \"%s\" with action %s",
                           state.cluster.NameOf(node).c_str(), ToString(action))));
      calls_[node] = std::make_unique<FenceAgentCall>(state.cluster, node, action);
    }
    // A proposal that fails is made again by a later step.
    for (const auto& [command, change] : out.proposals) {
      if (change.object.empty()) {
        host.Propose(command, [](const Status&) {});
      } else {
        ereport(WARNING, (errmsg("pgquorum: fence of node \"%s\": %s", change.object.c_str(),
                                 change.new_value.c_str())));
        host.ProposeAudited("power_off", change, command, [](const Status&) {});
      }
    }
    if (out.hand_over) {
      host.raft_host().TransferLeadership(raft::NodeId(out.hand_over.value()),
                                          [](const Status&) {});
    }
    return state.Now() + (out.busy ? kBusyInterval : kIdleInterval);
  }

 private:
  static constexpr failover::TimeNs kBusyInterval = 20 * failover::kMs;
  static constexpr failover::TimeNs kIdleInterval = 1000 * failover::kMs;

  std::map<failover::NodeId, fencing::AgentResult> TakeResults(const NodeState& state) {
    std::map<failover::NodeId, fencing::AgentResult> results;
    for (const auto& [node, call] : calls_) {
      if (const std::optional<fencing::AgentResult>& result = call->Poll()) {
        ereport(LOG, (errmsg("pgquorum: fence agent of node \"%s\": %s",
                             state.cluster.NameOf(node).c_str(), result->text.c_str())));
        results[node] = *result;
      }
    }
    std::erase_if(calls_, [&results](const auto& call) { return results.contains(call.first); });
    return results;
  }

  std::unique_ptr<fencing::Fencer> fencer_;
  std::map<failover::NodeId, std::unique_ptr<FenceAgentCall>> calls_;
};

const RegisteredTask<FencerTask> kFencerTask;

}  // namespace
}  // namespace pgquorum::consensus
