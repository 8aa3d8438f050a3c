// Makes the slots named in pgquorum.failover_slots follow the primary
// (docs/design/0037-failover-slots.md). Main thread of the worker only.
#pragma once

#include <optional>
#include <set>
#include <string>

#include "base/status.h"
#include "cluster/failover/cluster_state.h"
#include "cluster/failover/facts.h"
#include "cluster/policy/failover_slots.h"

namespace pgquorum::consensus {

class SlotKeeper {
 public:
  SlotKeeper(failover::NodeId self, const failover::LocalFacts& facts)
      : self_(self), facts_(facts) {}

  // Call at every turn once `cluster` is current. Returns a write to propose, and then no other
  // until Written().
  std::optional<failover::PutRecord> Step(const failover::ClusterState& cluster,
                                          const failover::PeerViews& peers, failover::TimeNs now);
  void Written(const Status& outcome);

  // Creates the recorded slots. Call after replay has ended and before the promotion, so that no
  // consumer finds its slot missing. A slot that cannot be restored is logged and left out.
  void Restore(const failover::ClusterState& cluster);

  // Why a promotion of this standby would lose a slot; empty if it would not.
  const std::string& obstacle() const { return obstacle_; }

 private:
  void BeginRound(const failover::ClusterState& cluster, const failover::PeerViews& peers,
                  const std::set<std::string>& names);
  void Follow(const failover::ClusterState& cluster, const std::set<std::string>& names);
  void FollowPhysical(const failover::ClusterState& cluster);
  void RestorePhysical(const failover::ClusterState& cluster);
  Status RetainPhysical(const slots::PhysicalSlots& slots) const;
  std::string WhyNotRestorable(failover::Lsn physical_restart) const;
  Status Retain(const slots::SlotStates& recorded, const slots::SlotStates& local) const;
  std::string WhyNotRestorable(const slots::SlotState& state, const failover::ClusterState& cluster,
                               bool promoting) const;
  void Report(const Status& status);

  failover::NodeId self_;
  const failover::LocalFacts& facts_;
  failover::TimeNs round_due_ = 0;
  std::size_t local_count_ = 0;  // named slots that the last round found on this server
  // What the round under way records, and in which epoch. The holder slot does not move meanwhile.
  std::optional<slots::SlotStates> target_;
  slots::PhysicalSlots physical_target_;
  failover::Epoch target_epoch_;
  bool writing_ = false;
  std::string obstacle_;
  std::string last_error_;
};

}  // namespace pgquorum::consensus
