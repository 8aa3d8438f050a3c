// What one cluster of a pair keeps in its Raft log (docs/design/0051-cluster-pair.md).
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "cluster/failover/ids.h"
#include "cluster/failover/report.h"

namespace pgquorum::failover {

// The other cluster as a whole. Its nodes have this bit in their ids.
inline constexpr NodeId kPartner{uint64_t{1} << 32};

inline bool IsPartnerNode(NodeId node) {
  return node >= kPartner;
}

// The id by which the other cluster knows a node of either cluster.
inline NodeId MirrorId(NodeId node) {
  return node ? NodeId(node.value() ^ kPartner.value()) : node;
}

struct PartnerNode {
  std::string name;
  Addresses addresses;
  bool data = true;
  std::vector<std::string> keys;
  bool operator==(const PartnerNode&) const = default;
};

struct Partner {
  uint64_t cluster_id = 0;  // 0: there is none
  std::string name;
  std::string authority;  // its CA's certificate
  std::map<NodeId, PartnerNode> nodes;
  bool operator==(const Partner&) const = default;
};

enum class PairRole : uint8_t {
  kPrimary = 0,  // also of a cluster without a partner
  kDemoted = 1,  // has offered its role, and waits for the answer
  kStandby = 2,
  kDeposed = 3,  // has met a later primary; keeps its data until it is reinstated
};
const char* ToString(PairRole role);

struct PairState {
  uint64_t version = 0;  // for compare-and-set
  PairRole role = PairRole::kPrimary;
  uint64_t term = 0;  // 0 until the standby cluster has first answered
  uint8_t site = 0;   // 0 or 1: chooses timeline ids, and decides between equal terms
  // A switchover runs while both clusters are `switching` in the same attempt.
  uint64_t attempt = 0;
  bool switching = false;
  std::string failure;     // of the last attempt
  bool forced = false;     // this term began with a forced promotion
  bool confirmed = false;  // an administrator has ruled out another writer, until the next settle
  Position position;       // that the next primary must have, from a demotion to that settle
  bool operator==(const PairState&) const = default;
};

// Of the request under which the primary drains for an attempt.
inline RequestId HandoverId(const PairState& pair) {
  return RequestId(~pair.attempt);
}

// The residues 1 and 3 are left to promotions by hand.
inline bool OwnsTimeline(uint8_t site, Timeline timeline) {
  return timeline.value() % 4 == 2U * site;
}

// Pairs with a token, updates the partner's nodes without one, or detaches if `partner` is empty.
struct SetPartner {
  Partner partner;
  std::string token_hash;
  int64_t now_us = 0;
  bool operator==(const SetPartner&) const = default;
};

// Compare-and-set on the epoch and on `next.version`. The promotion of a cluster that follows its
// partner also revokes: any one of `holders` is then a full recruit.
struct ChangePair {
  PairState next;
  Epoch epoch;
  int64_t now_us = 0;
  int64_t outage_began_us = 0;
  std::vector<NodeId> holders = {};
  Timeline received = {};  // the partner's newest timeline that they have
  bool operator==(const ChangePair&) const = default;
};

// The primary starts to drain for the partner.
struct BeginHandover {
  uint64_t pair_version = 0;
  int64_t now_us = 0;
  bool operator==(const BeginHandover&) const = default;
};

// A node of the partner takes the place of the primary, and its timelines that of the assigned
// ones. All members follow it as nodes outside V do.
struct FollowPartner {
  uint64_t pair_version = 0;
  NodeId node;
  BootId boot;
  std::vector<Timeline> timelines;  // of its history, oldest first
  int64_t now_us = 0;
  bool operator==(const FollowPartner&) const = default;
};

}  // namespace pgquorum::failover

#include "base/pure.h"
