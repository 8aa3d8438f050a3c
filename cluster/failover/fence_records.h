// Fences and watchdogs in the cluster state, and what they mean for a failover
// (docs/design/0041-fencing.md). Who writes the records is in cluster/fencing.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "cluster/failover/cluster_state.h"
#include "cluster/failover/report.h"

namespace pgquorum::failover {

// Keys are NodeKey(node).
inline constexpr char kWatchdogSpace[] = "watchdog";
inline constexpr char kDepartureSpace[] = "departure";

// Bytes of a reason or an error; with these a record stays within its 1024.
inline constexpr std::size_t kMaxFenceText = 300;

struct Fence {
  bool power = false;  // otherwise network isolation alone
  std::string by;      // empty: a failover
  std::string reason;
  int64_t at_us = 0;
  int64_t verified_us = 0;  // 0: nobody has confirmed it yet
  std::string verified_by;  // a node, or the role that confirmed it by hand
  bool by_hand = false;
  uint32_t attempts = 0;    // to power it off, the running one included
  uint64_t claim_term = 0;  // Raft term whose leader runs an attempt; 0: none runs
  bool failed = false;      // no attempt follows
  std::string error;        // of the last attempt

  bool verified() const { return verified_us != 0; }
  bool operator==(const Fence&) const = default;
};

// What a data node says of its watchdog while watchdog_mode is not off.
struct WatchdogRecord {
  uint32_t timeout_s = 0;  // the device is never armed for longer; 0 with a problem
  std::string problem;
  bool operator==(const WatchdogRecord&) const = default;
};

// How a revoked primary went away. A later value overrules an earlier one.
enum class Departure : uint8_t {
  kUnseen,  // no member was there to see it; it may have been shut down
  kFailed,
  kShutDown,
};

// Decoders ignore fields that a later version appends.
std::string Encode(const Fence& fence);
std::string Encode(const WatchdogRecord& watchdog);
std::optional<Fence> DecodeFence(std::string_view bytes);
std::optional<WatchdogRecord> DecodeWatchdog(std::string_view bytes);

// Has a value exactly when IsFenced().
std::optional<Fence> FindFence(const ClusterState& cluster, NodeId node);
std::optional<WatchdogRecord> FindWatchdog(const ClusterState& cluster, NodeId node);

// Writes the node's fence, or lifts it. Fails if the record has changed since `cluster`.
PutRecord PutFence(const ClusterState& cluster, NodeId node, const std::optional<Fence>& fence);

// Why the node could not be powered off; empty unless its fence has failed.
std::string FenceFailure(const ClusterState& cluster, NodeId node);

// Why the node's watchdog is not usable; empty if it is, or if watchdog_mode is off.
std::string WatchdogProblem(const ClusterState& cluster, NodeId node);

// The part of WhyExcluded() that not even a forced failover overrides.
std::string WhyBarred(const ClusterState& cluster, NodeId node);

// What the members have recorded of the node's last revoked term as the primary.
Departure RecordedDeparture(const ClusterState& cluster, NodeId node);

// The record of what this node has seen of the revoked primary, if the cluster lacks it. Reports
// are in memory only, and the Raft leader may have started after the primary had gone. `answers`:
// the revoked primary does. Precondition: cluster.recruiting().
std::optional<PutRecord> PutDeparture(const ClusterState& cluster, const PeerViews& peers,
                                      bool answers);

// The node's fence was set by hand, or by a failover from a primary that was seen to fail.
bool MayCutPower(const ClusterState& cluster, NodeId node);

// Failovers power the old primary off.
bool FencesByPower(const Settings& settings);

// The revoked primary is known not to act as one: it gave the role up itself, was shut down, has
// restarted as a standby, or is off. Precondition: cluster.recruiting().
bool OldPrimaryStopped(const ClusterState& cluster, const PeerViews& peers);

// How long after the revoke the node's watchdog has reset it for certain; 0 if it has none.
TimeNs WatchdogWait(const ClusterState& cluster, NodeId node);

// watchdog_timeout in the device's unit.
uint32_t WatchdogSeconds(const Settings& settings);

}  // namespace pgquorum::failover

#include "base/pure.h"
