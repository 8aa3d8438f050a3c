// What the clusters of a pair tell each other. Each node asks each node of the other cluster again
// and again. An answer is applied state and facts, never an order, so a lost one does no harm.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <algorithm>

#include "base/status.h"
#include "cluster/failover/cluster_state.h"

namespace pgquorum::failover {

// A node of the partner whose last answer is older does not answer.
inline constexpr TimeNs kPartnerTimeout = 3000 * kMs;
// For so long after its last commits or its partner's last answer, a primary cluster takes it that
// nobody has promoted the partner.
inline constexpr TimeNs kPairMemory = 30'000 * kMs;

// PeerView::grace. kPartnerTimeout allows for the default interval.
inline TimeNs PartnerGrace(const Settings& settings) {
  return std::max<TimeNs>(settings.health_check_interval - 500 * kMs, 0);
}

struct PartnerRequest {
  std::string key;        // of the asking node
  std::string signature;  // of PartnerChallenge()
  uint32_t known = 0;     // Digest() of the answering cluster, as the asking one has it
  // Only to pair: the token's secret and the new cluster.
  std::string secret = {};
  Partner cluster = {};
};

// Node ids are those of the receiver.
struct PartnerStatus {
  std::optional<Partner> cluster;  // unless the request shows that it is known
  uint64_t system_identifier = 0;
  PairState pair;
  uint64_t leader_term = 0;  // Raft's, if this node leads and has applied all earlier terms
  NodeId primary;            // zero unless one is settled
  BootId primary_boot;
  std::string obstacle;  // what the other cluster does not get, and a switchover would leave behind
  bool has_repository = false;
  std::string archive_progress;  // the record of backup/archive/progress.h
  NodeReport report;
};

std::string Encode(const PartnerRequest& request);
std::string Encode(const PartnerStatus& status);
// 22P03 for malformed bytes, 0A000 for an unknown version. Appended fields are ignored.
Result<PartnerRequest> DecodePartnerRequest(std::string_view bytes);
Result<PartnerStatus> DecodePartnerStatus(std::string_view bytes);

std::string PartnerChallenge(uint64_t answering_cluster);
uint32_t Digest(const Partner& partner);

// This cluster as its partner records it.
Partner DescribeCluster(const ClusterState& cluster, std::string authority);
// The part of an answer that the policy reads.
PartnerStatus StatusForPartner(const ClusterState& cluster, NodeReport own, uint64_t leader_term);
void Accept(PeerViews& peers, PartnerStatus status, TimeNs now);

// The answer of the partner's newest Raft leader, unless it is older than `max_age`.
const PartnerStatus* PartnerLeader(const PeerViews& peers, TimeNs now,
                                   TimeNs max_age = kPartnerTimeout);
// Of a node of either cluster; null unless it answers.
const NodeReport* RecentReport(const PeerViews& peers, NodeId node, TimeNs now);
// Since any node of the partner last answered; kNever if none has.
TimeNs PartnerSilence(const PeerViews& peers, TimeNs now);

// For the slot and the root certificate of a partner's node. No member can have such a name.
std::string PartnerAlias(NodeId node, const std::string& name);

}  // namespace pgquorum::failover

#include "base/pure.h"
