// Tells the administrator that this node went back in time. Raft repairs its log by itself.
#include "bgworkers/consensus/order_support.h"
#include "raftlog/runtime/host.h"

namespace pgquorum::consensus {
namespace {

class RevertNotice : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& /*host*/) override {
    if (state.raft != nullptr && state.raft->metrics.reverts_noticed > logged_) {
      logged_ = state.raft->metrics.reverts_noticed;
      LogLine(
          "this node went back in time, as after a revert to a snapshot: it lacked Raft entries "
          "that it had confirmed, and gets them again from the leader");
    }
    // The refill wakes this task, but Raft's status follows only at its next tick.
    const uint64_t index = state.cluster.applied_index();
    const bool status_lags = state.raft != nullptr && state.raft->applied.value() < index;
    return status_lags ? state.Now() + kOrderPoll : failover::kNever;
  }

 private:
  uint64_t logged_ = 0;
};

const RegisteredTask<RevertNotice> kRevertNotice;

}  // namespace
}  // namespace pgquorum::consensus
