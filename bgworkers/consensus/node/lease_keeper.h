// The lease channel: asks the voters for this node's lease, and grants the primary its own.
#pragma once

#include <optional>
#include <string_view>

#include "bgworkers/consensus/node/runtime.h"
#include "cluster/failover/lease.h"

namespace pgquorum::consensus {

// First byte of a payload on the lease channel.
inline constexpr char kLeaseRequest = 1;
inline constexpr char kLeaseGrant = 2;
inline constexpr char kShutOut = 3;  // a forced quorum went on without the receiver

class LeaseKeeper {
 public:
  explicit LeaseKeeper(NodeRuntime& node) : node_(node), lease_(node.self()) {}

  void Want(failover::Epoch epoch, failover::BootId boot) { lease_.Want(epoch, boot); }
  void Drop() { lease_.Drop(); }
  // Every turn: sends the requests that are due.
  void RunLease(failover::TimeNs now);
  failover::TimeNs due() const { return lease_.wanted() ? lease_.next_poll() : failover::kNever; }

  // Any thread.
  void OnRequest(failover::NodeId from, std::string_view body);
  void OnGrant(failover::NodeId from, std::string_view body, failover::TimeNs now);

  // Counts the grants anew, by the present voters. 0 without a lease.
  failover::TimeNs UpdateDeadline();
  failover::TimeNs deadline() const { return lease_deadline_; }
  uint64_t renewals() const { return lease_renewals_; }
  uint64_t lapses() const { return lease_lapses_; }

 private:
  NodeRuntime& node_;
  failover::LeaseHolder lease_;
  failover::TimeNs lease_deadline_ = 0;
  uint64_t lease_renewals_ = 0;
  uint64_t lease_lapses_ = 0;
};

}  // namespace pgquorum::consensus
