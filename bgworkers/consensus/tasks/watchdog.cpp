// Runs this node's watchdog, and checks every promotion against it and against the node's fence.
#include "pgcommon/pg.h"

#include <memory>

#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/task.h"
#include "bgworkers/consensus/watchdog_file.h"
#include "cluster/failover/node_records.h"
#include "pgcommon/shmem.h"

namespace pgquorum::consensus {
namespace {

class WatchdogTask final : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    if (host.node_identity().witness) {
      return failover::kNever;
    }
    LocalServer& server = host.server();
    if (!keeper_) {
      device_ = std::make_unique<WatchdogFile>(host.state_directory());
      keeper_ = std::make_unique<fencing::WatchdogKeeper>(state.self, *device_);
      server.SetPromotionCheck([this, &server, self = state.self](const auto& cluster) {
        return failover::IsFenced(cluster, self)
                   ? Status::Error("55000", "this node is fenced")
                   : keeper_->BeforePromotion(Inputs(cluster, /*current=*/true, server));
      });
    }
    const fencing::WatchdogOutput out = keeper_->Step(Inputs(state.cluster, state.current, server));
    host.Gossip(kWatchdogArmedTopic, device_->armed() ? "t" : "");
    if (out.record && !proposing_) {
      proposing_ = true;
      host.Propose(*out.record, [this](const Status&) { proposing_ = false; });
    }
    if (out.demote && !server.stopping()) {
      ereport(LOG, (errmsg("pgquorum: no lease for half of pgquorum.watchdog_timeout")));
      server.Execute(failover::DemoteRestart{}, state.cluster);
    }
    return out.wake_at;
  }

 private:
  // The clock is read last: a keepalive must not rest on a lease that has ended meanwhile.
  static fencing::WatchdogInputs Inputs(const failover::ClusterState& cluster, bool current,
                                        const LocalServer& server) {
    const bool writes =
        !server.postgres().in_recovery || server.facts().pg == failover::PgState::kPromoting;
    return {cluster,
            SettingInForce("pgquorum.watchdog_device"),
            current,
            writes,
            server.lease_deadline(),
            static_cast<failover::TimeNs>(shmem::BootTimeNs())};
  }

  std::unique_ptr<WatchdogFile> device_;
  std::unique_ptr<fencing::WatchdogKeeper> keeper_;
  bool proposing_ = false;
};

const RegisteredTask<WatchdogTask> kWatchdogTask;

}  // namespace
}  // namespace pgquorum::consensus
