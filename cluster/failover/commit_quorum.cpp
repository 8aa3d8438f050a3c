#include "cluster/failover/commit_quorum.h"

#include <algorithm>
#include <string>
#include <tuple>

#include "cluster/failover/bug.h"
#include "cluster/failover/node_name.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/regions.h"
#include "cluster/failover/topology.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

using Candidates = std::vector<QuorumCandidate>;

// With synchronous regions the standbys beside the primary leave V, so that every acknowledgement
// comes from another region.
void KeepRemoteCandidates(const ClusterState& cluster, Candidates& candidates) {
  const auto local = [&](const QuorumCandidate& c) {
    return KeptOutByRegion(cluster, cluster.rule().primary, c.node);
  };
  if (!NeedsRemoteAck(cluster) &&
      std::ranges::all_of(candidates, [&](const auto& c) { return c.lost || local(c); })) {
    return;
  }
  std::erase_if(candidates,
                [&](const auto& c) { return local(c) && !cluster.rule().IsVoter(c.node); });
  for (QuorumCandidate& c : candidates) {
    c.lost = c.lost || local(c);
  }
}

// The standbys of V.
Candidates ChooseStandbys(const ClusterState& cluster, Candidates candidates) {
  const Rule& rule = cluster.rule();
  if (cluster.settings().sync_regions()) {
    KeepRemoteCandidates(cluster, candidates);
  }
  const auto rank = [&](const QuorumCandidate& c) {
    const bool second_choice = c.lost ? KeptOutByRegion(cluster, rule.primary, c.node)
                                      : IsReserveOf(cluster, rule.primary, c.node);
    return std::make_tuple(c.lost, second_choice, IsFenced(cluster, c.node), !c.responsive,
                           !rule.IsVoter(c.node), ~c.node.value());
  };
  std::ranges::sort(candidates, {}, rank);
  const uint32_t min_acks = cluster.settings().async() ? 0 : cluster.MinAcks();
  Candidates chosen;
  uint32_t working = 0;
  for (const QuorumCandidate& c : candidates) {
    if (c.lost) {
      // Below the floor lost voters stay: then commits wait for them rather than for nobody.
      if (chosen.size() < std::min(min_acks, rule.n)) {
        chosen.push_back(c);
      }
    } else if (!IsReserveOf(cluster, rule.primary, c.node)) {
      chosen.push_back(c);
      working += c.responsive ? 1 : 0;
    } else if (working < min_acks && !PGQUORUM_FAILOVER_BUG(kReserveUnused)) {
      chosen.push_back(c);
      // A cascading standby connects to the primary once it is in V.
      working += c.stalled ? 0 : 1;
    }
  }
  return chosen;
}

// Any n of the preferred standbys. Fewer than n are joined by as many others as are missing, so
// that a commit needs them all. Empty if the preference cannot be met now.
std::vector<NodeId> PreferredSyncSet(const ClusterState& cluster, Candidates standbys, uint32_t n) {
  std::erase_if(standbys, [](const QuorumCandidate& c) {
    return (c.lost || !c.responsive) && !PGQUORUM_FAILOVER_BUG(kPreferenceSticks);
  });
  const auto preferred = [&](const QuorumCandidate& c) { return IsPreferred(cluster, c.node); };
  if (standbys.size() < n || std::ranges::none_of(standbys, preferred)) {
    return {};
  }
  std::ranges::sort(standbys, {}, [&](const QuorumCandidate& c) {
    return std::make_tuple(!preferred(c), !cluster.rule().IsSync(c.node), c.node);
  });
  std::vector<NodeId> sync;
  for (const QuorumCandidate& c : standbys) {
    if (preferred(c) || sync.size() < n) {
      sync.push_back(c.node);
    }
  }
  return sync;
}

}  // namespace

bool IsVotingStandby(const ClusterState& cluster, const Member& member) {
  return member.data() && member.info.voting && member.state != MemberState::kLeaving &&
         member.id != cluster.rule().primary;
}

bool IsReserve(const ClusterState& cluster, NodeId node) {
  return CascadeSource(cluster, node) ||
         (HasTag(cluster, node, kNoSyncTag) && !cluster.settings().async());
}

bool IsReserveOf(const ClusterState& cluster, NodeId primary, NodeId node) {
  return IsReserve(cluster, node) || (IsDrained(cluster, node) && !cluster.settings().async()) ||
         (IsRemote(cluster, primary, node) && !cluster.settings().sync_regions());
}

void KeepRemoteStandbys(const ClusterState& cluster, NodeId primary, Appointable& standbys) {
  if (!cluster.settings().sync_regions()) {
    return;
  }
  Appointable remote = standbys;
  for (std::vector<NodeId>* nodes : {&remote.regular, &remote.reserves, &remote.to_repair}) {
    std::erase_if(*nodes, [&](NodeId node) { return KeptOutByRegion(cluster, primary, node); });
  }
  if (remote.regular.size() >= std::max(cluster.MinAcks(), 1U) ||
      (NeedsRemoteAck(cluster) && !cluster.recruiting()->accept_loss)) {
    standbys = std::move(remote);
  }
}

bool IsPreferred(const ClusterState& cluster, NodeId node) {
  if (cluster.settings().preferred_standbys.empty()) {
    return false;
  }
  std::string list = "," + NormalizedName(cluster.settings().preferred_standbys) + ",";
  std::erase(list, ' ');
  return list.find("," + NormalizedName(cluster.NameOf(node)) + ",") != std::string::npos;
}

QuorumTarget ChooseQuorum(const ClusterState& cluster, std::vector<QuorumCandidate> candidates) {
  const Candidates standbys = ChooseStandbys(cluster, std::move(candidates));
  QuorumTarget target;
  for (const QuorumCandidate& c : standbys) {
    target.voters.push_back(c.node);
  }
  target.n = cluster.WantedAcks(standbys.size() + 1);
  if (!cluster.settings().async()) {
    target.n =
        std::max(target.n, std::min(cluster.MinAcks(), static_cast<uint32_t>(standbys.size())));
  }
  if (target.n > 0) {
    target.sync = PreferredSyncSet(cluster, standbys, target.n);
    if (target.sync.empty()) {
      target.sync = target.voters;
    }
  }
  target.voters.push_back(cluster.rule().primary);
  std::ranges::sort(target.voters);
  std::ranges::sort(target.sync);
  return target;
}

Status CheckRemoval(const ClusterState& cluster, NodeId node) {
  const Rule& rule = cluster.rule();
  const Settings& settings = cluster.settings();
  if (node == rule.primary || !rule.IsVoter(node) || settings.async()) {
    return Status::Ok();
  }
  const bool remote = NeedsRemoteAck(cluster);
  const auto others = std::ranges::count_if(cluster.members(), [&](const auto& entry) {
    const auto& [id, member] = entry;
    return id != node && IsVotingStandby(cluster, member) &&
           !(remote && KeptOutByRegion(cluster, rule.primary, id));
  });
  // The default, which is negative, follows the number of members.
  if (others >= std::min<int64_t>(settings.min_acks, rule.n)) {
    return Status::Ok();
  }
  return Status::Error("55000", "without node \"" + cluster.NameOf(node) + "\" too few standbys " +
                                    (remote ? "in other regions " : "") + "can acknowledge commits")
      .WithHint("Add a node first, or lower pgquorum.minimum_acks.");
}

std::optional<ChangeRule> NextRule(const Rule& rule, const QuorumTarget& target, bool confirmed) {
  ChangeRule change;
  change.epoch = rule.epoch;
  change.version = rule.version;
  // First: V only grows, n only falls, the list becomes what it shall be.
  change.sync = target.sync;
  change.g = target.n;
  change.n = std::min(target.n, rule.n);
  std::ranges::set_union(rule.voters, target.voters, std::back_inserter(change.voters));
  const bool list_right = change.sync == rule.sync && change.g == rule.g;
  if (change.n != rule.n || change.voters != rule.voters || !list_right) {
    return change;
  }
  // Then, with the list in force: V shrinks, n rises.
  if (!confirmed || (target.voters == rule.voters && target.n == rule.n)) {
    return std::nullopt;
  }
  change.voters = target.voters;
  change.n = target.n;
  change.confirmed = true;
  return change;
}

}  // namespace pgquorum::failover
