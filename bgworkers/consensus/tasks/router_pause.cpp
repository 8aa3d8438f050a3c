#include "bgworkers/consensus/tasks/router_pause.h"

#include <algorithm>
#include <utility>

#include "bgworkers/consensus/task.h"
#include "cluster/failover/failover_lag.h"

#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/postgres/postgres_router.h"

namespace pgquorum::consensus {
namespace {

using failover::kMs;
using failover::TimeNs;

class RouterPause : public Task {
 public:
  TimeNs Step(const NodeState& state, TaskHost& host) override {
    const bool switches_over = StepSwitchover(state, host.server());
    StepRestart(state);
    PauseRouters(switchover_at_ != 0 || restart_at_ != 0);
    return state.Now() + (switches_over || restart_ ? kMs
                          : switchover_at_ != 0     ? 10 * kMs
                                                    : 200 * kMs);
  }

  void OrderRestart(std::function<void()> restart) {
    if (!restart_) {
      restart_ = std::move(restart);
      restart_at_ = 0;
    }
  }

 private:
  // If the restart fails, the routers come back after this.
  static constexpr TimeNs kRestartGrace = 10'000 * kMs;
  static constexpr TimeNs kSealTimeout = 2000 * kMs;

  // Only a pause that was in force before this step has kept new backends out.
  bool MustWait(const NodeState& state, TimeNs paused_at) const {
    // The coordinator gives a switchover's drain twelve times switchover_timeout.
    const failover::Settings& settings = state.cluster.settings();
    const TimeNs timeout = std::min(settings.router_drain_timeout, 6 * settings.switchover_timeout);
    return paused_at == 0 ? AnyRouterConnected()
                          : AnyPooledBackend() && state.Now() < paused_at + timeout;
  }

  // The pause lies between the checkpoint and the closing of the gate.
  bool StepSwitchover(const NodeState& state, LocalServer& server) {
    const failover::FailoverRequest* request = state.cluster.PendingRequest();
    const bool draining = request != nullptr && request->draining && !request->epoch &&
                          state.cluster.appointment().node == state.self;
    const bool pools_busy = draining && MustWait(state, switchover_at_);
    const bool listeners_busy = StepSeal(state, !pools_busy);
    server.SetRoutersTag(draining && !pools_busy && !listeners_busy ? request->verb.id.value() : 0);
    if (!draining || !failover::TargetKeepsUp(state.cluster, state.peers, *request)) {
      // Behind a closed gate it lasts until the server restarts.
      switchover_at_ = server.facts().gate_open ? 0 : switchover_at_;
    } else if (switchover_at_ == 0 && server.facts().checkpoint_tag == request->verb.id.value()) {
      switchover_at_ = state.Now();
    }
    return draining;
  }

  // After the last routed transaction, the routers get the last notifications. True: not yet.
  bool StepSeal(const NodeState& state, bool drained) {
    if (switchover_at_ == 0) {
      seal_at_ = 0;
    } else if (seal_at_ == 0 && drained) {
      seal_at_ = state.Now();
    }
    return !SealNotifications(seal_at_ != 0) && state.Now() < seal_at_ + kSealTimeout;
  }

  void StepRestart(const NodeState& state) {
    if (state.cluster.appointment().node == state.self) {
      restart_at_ = 0;  // a failover has chosen this node meanwhile
      restart_ = nullptr;
    } else if (!restart_) {
      restart_at_ = state.Now() < restarted_at_ + kRestartGrace ? restart_at_ : 0;
    } else if (restart_at_ == 0) {
      restart_at_ = state.Now();
    } else if (!MustWait(state, restart_at_)) {
      restarted_at_ = state.Now();
      std::exchange(restart_, nullptr)();
    }
  }

  TimeNs switchover_at_ = 0;  // when each pause began; 0: it has not
  TimeNs restart_at_ = 0;
  TimeNs seal_at_ = 0;
  TimeNs restarted_at_ = 0;
  std::function<void()> restart_;
};

const RegisteredTask<RouterPause> kRouterPause;

}  // namespace

void RestartAfterRouters(std::function<void()> restart) {
  if (AnyRouterConnected()) {
    TaskOf<RouterPause>().OrderRestart(std::move(restart));
  } else {
    restart();
  }
}

}  // namespace pgquorum::consensus
