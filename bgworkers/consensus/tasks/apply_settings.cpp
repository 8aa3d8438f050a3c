// Carries out the cluster settings that no failover policy reads: Raft's options and
// read_from_followers.
#include <optional>

#include "bgworkers/consensus/setting_values.h"
#include "bgworkers/consensus/task.h"
#include "cluster/raft_options.h"
#include "raftlog/runtime/host.h"

namespace pgquorum::consensus {
namespace {

class ApplySettings : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    const failover::Settings& settings = state.cluster.settings();
    // The refusal ends with the appointment, before the first client of a new primary logs in.
    host.RefuseClients(
        shared::Refusal::kNoFollowerReads,
        !settings.FollowersServeReads() && state.cluster.appointment().node != state.self);
    const raft_settings::Values values = tuner_.Step(
        OwnRaftSettings(), settings, static_cast<bool>(state.raft->leader), state.Now());
    NoteOwnTimings(values != RaftSettingsInForce(OwnRaftSettings(), settings));
    PublishSettings(state);
    if (values != applied_.value_or(OwnRaftSettings())) {
      applied_ = values;
      raft::Options options = state.raft->options;
      Apply(values, options);
      host.raft_host().Retune(options);
    }
    return tuner_.next_step();
  }

 private:
  RaftTuner tuner_;
  std::optional<raft_settings::Values> applied_;
};

const RegisteredTask<ApplySettings> kApplySettings;

}  // namespace
}  // namespace pgquorum::consensus
