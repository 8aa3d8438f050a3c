#include "router/balancer.h"

#include <algorithm>

#include "router/affinity.h"

#include "base/pure.h"

namespace pgquorum::router {
namespace {

// With a policy for the workload, its nodes. Without one, the standbys that OLAP has not reserved.
bool ServesWorkload(const Topology& topology, const Candidate& candidate,
                    const ReadRequest& request) {
  const bool DataNode::*named =
      request.workload == Workload::kOlap ? &DataNode::olap : &DataNode::oltp;
  if (std::any_of(topology.nodes.begin(), topology.nodes.end(),
                  [named](const DataNode& node) { return node.*named; })) {
    return candidate.node->*named;
  }
  return (!candidate.primary || request.with_primary) && !candidate.node->olap;
}

int64_t Share(const Topology& topology, const DataNode& node) {
  if (node.weight == 0) {
    return 0;
  }
  switch (topology.mode) {
    case BalanceMode::kWeighted:
      return node.weight;
    case BalanceMode::kHealthBased:
      return node.health_score > topology.min_health_score
                 ? int64_t{node.weight} * node.health_score
                 : 0;
    default:
      return 1;
  }
}

}  // namespace

const DataNode* Balancer::ChooseHome(uint32_t table) const {
  const auto id_of = [](const Candidate* candidate) { return candidate->node->id; };
  std::vector<uint64_t> nodes(qualified_.size());
  std::ranges::transform(qualified_, nodes.begin(), id_of);
  return (*std::ranges::find(qualified_, HomeOf(table, followed_, nodes), id_of))->node;
}

const DataNode* Balancer::Choose(const Topology& topology, std::span<const Candidate> candidates,
                                 const ReadRequest& request) {
  const auto primary = std::find_if(candidates.begin(), candidates.end(),
                                    [](const Candidate& candidate) { return candidate.primary; });
  // Positions of different timelines compare only if the later one is the cluster's.
  const auto is_current = [&](const Candidate& standby) {
    return !standby.lags &&
           (standby.position >= request.min_position || (request.may_wait && standby.keeps_up)) &&
           (primary == candidates.end() || standby.position.timeline == primary->position.timeline);
  };
  qualified_.clear();
  for (const Candidate& candidate : candidates) {
    if (candidate.node->takes_reads && Share(topology, *candidate.node) > 0 &&
        ServesWorkload(topology, candidate, request) &&
        (candidate.primary || is_current(candidate))) {
      qualified_.push_back(&candidate);
    }
  }
  // A read leaves the router's region only if no node there can serve it. The primary can, unless
  // a policy names other nodes.
  const bool local_primary = primary != candidates.end() && !primary->remote;
  const bool local_reader = !std::ranges::all_of(qualified_, &Candidate::remote);
  std::erase_if(qualified_, [&](const Candidate* c) {
    return c->remote && (local_reader || (local_primary && !c->node->olap && !c->node->oltp));
  });
  if (request.followed_table != 0 && !qualified_.empty()) {
    return ChooseHome(request.followed_table);
  }
  uint64_t fewest = UINT64_MAX;
  for (const Candidate* candidate : qualified_) {
    fewest = std::min(fewest, candidate->busy_backends);
  }
  const bool by_connections = topology.mode == BalanceMode::kLeastConnections;
  uint64_t own = 0;
  shares_.clear();
  for (const Candidate* c : qualified_) {
    const bool busier = by_connections && c->busy_backends > fewest;
    shares_.push_back({c->node->id, busier ? 0 : Share(topology, *c->node), c->offered});
    own = c->own ? c->node->id : own;
  }
  const bool local = request.with_primary && !by_connections && PreferOwnNode(own, shares_);
  return ChooseInTurn(local ? local_credits_ : credits_);
}

const DataNode* Balancer::ChooseInTurn(Credits& credits) const {
  const DataNode* chosen = nullptr;
  int64_t total = 0;
  for (std::size_t i = 0; i < shares_.size(); ++i) {
    const NodeShare& node = shares_[i];
    total += node.share;
    const int64_t credit = credits[node.node] += node.share;
    if (node.share > 0 && (chosen == nullptr || credit > credits[chosen->id])) {
      chosen = qualified_[i]->node;
    }
  }
  if (chosen != nullptr) {
    credits[chosen->id] -= total;
  }
  return chosen;
}

}  // namespace pgquorum::router
