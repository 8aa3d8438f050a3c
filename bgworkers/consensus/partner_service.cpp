#include "bgworkers/consensus/partner_service.h"

#include <algorithm>

#include "bgworkers/consensus/backup_gossip.h"
#include "bgworkers/consensus/shard_backups.h"
#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/pair_health.h"
#include "bgworkers/consensus/wall_clock.h"
#include "backup/records.h"
#include "cluster/failover/key_records.h"
#include "cluster/policy/failover_slots.h"
#include "cluster/policy/health_policy.h"
#include "transport/pki.h"
#include "transport/public_key.h"
#include "transport/token.h"

namespace pgquorum::consensus {
namespace {

bool IsFromPartner(const failover::ClusterState& cluster, const failover::PartnerRequest& request) {
  const auto holds_key = [&](const auto& node) {
    return std::ranges::count(node.second.keys, request.key) > 0;
  };
  return std::ranges::any_of(cluster.partner().nodes, holds_key) &&
         transport::IsSignedBy(request.key, failover::PartnerChallenge(cluster.cluster_id()),
                               request.signature);
}

std::string SwitchoverObstacle(const failover::ClusterState& cluster) {
  if (const slots::SlotStates logical = slots::RecordedSlots(cluster.records()); !logical.empty()) {
    return "logical slot \"" + logical.begin()->first +
           "\" cannot move to another cluster; drop it first";
  }
  return HasFusionStorage() ? kFusionStaysBehind : "";
}

Result<std::string> OwnStatus(const NodeState& state, const TaskHost& host, uint64_t leader_term,
                              uint32_t known) {
  const failover::ClusterState& cluster = state.cluster;
  const Result<std::string> authority = identity::ReadFile(
      host.state_directory() + "/" + identity::kPkiDirectory + "/" + transport::kCaCertificateFile,
      failover::kMaxTextLength);
  if (!authority.ok()) {
    return authority.status();
  }
  failover::PartnerStatus status = StatusForPartner(cluster, OwnReport(state), leader_term);
  std::erase_if(status.report.gossip, [](const auto& topic) {
    return topic.first != stats::kGossipTopic && topic.first != kLinkTopic &&
           topic.first != kLinkOfferTopic && topic.first != kShardBackupsTopic;
  });
  // A node that is cut off from its own cluster may not know of its newer members, and a new
  // cluster records its first key a moment after its start.
  if (failover::Partner own = DescribeCluster(cluster, authority.value());
      Digest(own) != known && state.current && state.HasQuorum() && HasKeyRecords(cluster)) {
    status.cluster = std::move(own);
  }
  if (leader_term != 0) {
    status.obstacle = SwitchoverObstacle(cluster);
    status.has_repository = backup::ReadRepository(cluster.records()).has_value();
    const failover::Record* progress =
        cluster.records().Find(archive::kRecordSpace, archive::kProgressKey);
    status.archive_progress = progress != nullptr ? progress->value : "";
  }
  return Encode(status);
}

}  // namespace

void ServePartner(const std::string& request, const std::function<NodeState()>& state,
                  uint64_t leader_term, TaskHost& host,
                  const transport::TransportCallbacks::Answer& answer) {
  const Result<failover::PartnerRequest> decoded = failover::DecodePartnerRequest(request);
  if (!decoded.ok()) {
    return answer(decoded.status());
  }
  const failover::PartnerRequest& asked = decoded.value();
  if (asked.secret.empty()) {
    return answer(
        IsFromPartner(state().cluster, asked)
            ? OwnStatus(state(), host, leader_term, asked.known)
            : Status::Error("42501", "it does not know the asking node as one of its partner"));
  }
  const failover::SetPartner pairing{asked.cluster,
                                     transport::HashOfUse(asked.secret, transport::kPairingUse),
                                     UnixMicroseconds()};
  // Checked here first, so that a stranger cannot make the Raft log grow.
  failover::ClusterState trial = state().cluster;
  if (const Status valid = trial.Apply(trial.applied_index() + 1, pairing).status; !valid.ok()) {
    return answer(valid);
  }
  host.ProposeAudited("dr_init",
                      {"standby cluster", state().cluster.partner().name, asked.cluster.name},
                      pairing, [state, &host, answer](const Status& applied) {
                        answer(applied.ok() ? OwnStatus(state(), host, 0, 0) : applied);
                      });
}

}  // namespace pgquorum::consensus
