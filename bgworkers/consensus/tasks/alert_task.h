// Runs the alert engine (monitoring/alerts/engine.h) in the consensus worker.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "bgworkers/consensus/task.h"
#include "bgworkers/consensus/tasks/monitor_link.h"
#include "monitoring/alerts/engine.h"

namespace pgquorum::consensus {

// Of the peers that have answered within pgquorum.failure_timeout.
alerts::Beacons PeerBeacons(const NodeState& state);

class AlertTask : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override;

  // Null before the first step.
  alerts::Engine* engine() { return engine_ ? &*engine_ : nullptr; }
  // What the records of `state` hold, which the engine may not have seen yet.
  const alerts::Catalog& CatalogOf(const NodeState& state);
  // Why this node's last write or its file has failed; empty if they have not.
  const std::string& problem() const { return problem_; }

 private:
  void Load(const TaskHost& host);
  void Save();
  void Carry(const alerts::Engine::Outputs& outputs, const NodeState& state, TaskHost& host);
  void Finish(uint32_t claim, alerts::JobResult result, failover::TimeNs now);
  void Report();
  void Complain(const std::string& problem);

  std::optional<alerts::Engine> engine_;
  alerts::Catalog catalog_;
  MonitorLink monitor_;
  std::string path_;
  std::string problem_;
  bool unsaved_ = false;  // the last write of the file has failed
  int64_t started_us_ = 0;
  failover::TimeNs paused_until_ = 0;
  std::map<uint32_t, std::string> targets_;  // of the jobs under way, by claim
  std::map<uint64_t, alerts::State> logged_;
  uint64_t reported_drops_ = 0;
};

}  // namespace pgquorum::consensus
