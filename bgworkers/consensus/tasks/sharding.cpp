// Starts the workers of distributed tables on a primary, and tells them of accepted losses.
#include "bgworkers/consensus/order_support.h"

#include "pgcommon/sharding_memory.h"
#include "pgcommon/shmem.h"
#include "pgcommon/worker.h"

namespace pgquorum::consensus {
namespace {

uint64_t LosslessSince(const failover::ClusterState& cluster) {
  using failover::Reason;
  const failover::Epoch now = cluster.appointment().epoch;
  uint64_t recorded_since = now.number;
  uint64_t last_loss = cluster.rule().async ? now.number : 0;
  for (const failover::HistoryEntry& entry : cluster.history()) {
    if (entry.epoch.generation == now.generation) {
      recorded_since = std::min(recorded_since, entry.epoch.number);
      // The other cluster of the pair may have lost decisions of this one's earlier epochs.
      if (entry.reason == Reason::kForced || entry.reason == Reason::kRegionLost ||
          IsPartnerNode(entry.from)) {
        last_loss = std::max(last_loss, entry.epoch.number);
      }
    }
  }
  return std::max(recorded_since, last_loss);
}

class ShardingTask : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& /*host*/) override {
    const failover::Settings& settings = state.cluster.settings();
    sharding::Shared().standbys_coordinate =
        settings.query_routing == failover::Settings::QueryRouting::kAllInstances &&
        settings.ha_mode != failover::Settings::HaMode::kRac;
    if (shmem::GateIsOpen() && state.Now() >= next_) {
      next_ = state.Now() + kInterval;
      sharding::SharedMemory& shared = sharding::Shared();
      shared.lossless_since = std::max(shared.lossless_since.load(), LosslessSince(state.cluster));
      shared.judged_epoch = state.cluster.appointment().epoch.number;
      if (!shared.launched.exchange(true) && !StartLauncher()) {
        shared.launched = false;
      }
    }
    return state.Now() + kInterval;
  }

 private:
  static constexpr failover::TimeNs kInterval = 250 * failover::kMs;

  static bool StartLauncher() {
    BackgroundWorker worker =
        pg::Helper("pgquorum", "pgquorum_sharding_launcher_main", "pgquorum sharding launcher");
    worker.bgw_notify_pid = 0;
    return RegisterDynamicBackgroundWorker(&worker, nullptr);
  }

  failover::TimeNs next_ = 0;
};

const RegisteredTask<ShardingTask> kShardingTask;

}  // namespace
}  // namespace pgquorum::consensus
