// Tells the sessions that answer routers for which timelines a missing commit never happened.
#include "bgworkers/consensus/task.h"
#include "cluster/failover/lossless_timelines.h"

#include "pgcommon/outcome_memory.h"

namespace pgquorum::consensus {
namespace {

// On standbys too, which may be the primary after the next.
class LosslessPublisher : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& /*host*/) override {
    known_ = ExtendLossless(known_, state.cluster.appointment(), state.cluster.history());
    shmem::OutcomeMemory().lossless_since = known_.since.value();
    shmem::OutcomeMemory().judged_timeline = known_.judged.value();
    return failover::kNever;
  }

 private:
  failover::LosslessTimelines known_;
};

const RegisteredTask<LosslessPublisher> kLosslessPublisher;

}  // namespace
}  // namespace pgquorum::consensus
