// Carries out this member's logins to the others (cluster/failover/login_prober.h).
#pragma once

#include <atomic>
#include <map>
#include <set>

#include "bgworkers/consensus/node/runtime.h"
#include "cluster/failover/login_prober.h"
#include "raftlog/runtime/task_thread.h"

namespace pgquorum::consensus {

class LoginKeeper {
 public:
  explicit LoginKeeper(NodeRuntime& node) : node_(node), prober_(node.self()) {}
  ~LoginKeeper() { stop_.store(true); }

  // Every turn. True if logins() has changed.
  bool Step(failover::TimeNs now);
  failover::TimeNs due() const { return prober_.due(); }
  const failover::Logins& logins() const { return logins_; }

 private:
  void Begin(const failover::LoginOrder& order);
  bool Crowded(const failover::CoordinatorInputs& in);
  void LogChanges(const failover::Logins& next) const;

  NodeRuntime& node_;
  failover::LoginProber prober_;
  failover::Logins logins_;
  failover::TimeNs queue_look_at_ = 0;
  failover::TimeNs crowded_until_ = 0;
  std::set<failover::NodeId> running_;
  std::atomic<bool> stop_ = false;
  // One for each member, so that a hanging one delays no other. Last: they end before what they
  // use.
  std::map<failover::NodeId, raft::TaskThread> threads_;
};

}  // namespace pgquorum::consensus
