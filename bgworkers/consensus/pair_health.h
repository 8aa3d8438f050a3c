// How well the standby cluster of a pair protects the primary one, as a node of either sees it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "bgworkers/consensus/registry.h"

namespace pgquorum::consensus {

struct PairHealth {
  std::optional<failover::TimeNs> silence;  // since the partner's last answer
  // Of the standby cluster's most advanced node. The lag includes any silence.
  std::optional<failover::TimeNs> lag;
  std::optional<uint64_t> lag_bytes;
  std::string problem;
};

// Precondition: the cluster is paired.
PairHealth JudgePair(const NodeState& state);

// "east/node1": this cluster's primary or the one that it follows. Empty unless that takes writes.
std::string PairWriter(const NodeState& state);

// The WAL of this cluster that the partner's primary lacks; nullopt unless that answers.
std::optional<uint64_t> DivergedBytes(const NodeState& state);

inline constexpr char kFusionStaysBehind[] =
    "fusion tables stay on their storage, so no other cluster gets them";
bool HasFusionStorage();

// For the functions of cluster/failover/pair_orders.h.
failover::CoordinatorInputs PairInputs(const NodeState& state);

}  // namespace pgquorum::consensus
