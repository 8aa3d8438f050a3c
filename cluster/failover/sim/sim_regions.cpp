// A cluster that is stretched over regions, which are cut apart and lost.
#include <algorithm>
#include <string>

#include "cluster/failover/region_change.h"
#include "cluster/failover/sim/world.h"

namespace pgquorum::failover::sim {
namespace {

constexpr TimeNs kTakeoverTimeout = 2000 * kMs;
constexpr TimeNs kAcceptableLoss = 8000 * kMs;
// Regions are numbered from 0, and the highest has the first priority.
constexpr char kRegionOrder[] = "2,1,0";

}  // namespace

// The data nodes are in two regions of equal size. A node that is left over is a third.
void World::Stretch() {
  const auto data = static_cast<std::size_t>(
      std::ranges::count_if(nodes_, [](const Node& n) { return !n.witness && !n.delayed; }));
  std::map<std::string, std::vector<std::string>> regions;
  for (std::size_t i = 0; i < nodes_.size(); ++i) {
    nodes_[i].region = nodes_[i].delayed ? 1 : std::min<std::size_t>(i / (data / 2), 2);
    regions[std::to_string(nodes_[i].region)].push_back(global_.NameOf(nodes_[i].id));
  }
  for (const auto& [name, members] : regions) {
    RaftPropose(nodes_[0], PlanRegion(global_, name, members).value());
    RunUntil(now_ + 100 * kMs);
  }
  const bool sync = rng_.Chance(1, 3);
  SetForAll("pgquorum.ha_mode", "multi_region");
  SetForAll("pgquorum.inter_region_replication", sync ? "sync" : "async");
  SetForAll("pgquorum.region_failover_priority", kRegionOrder);
  SetForAll("pgquorum.region_failover_timeout", std::to_string(kTakeoverTimeout / kMs / 1000));
  SetForAll("pgquorum.max_acceptable_lag", std::to_string(kAcceptableLoss / kMs / 1000));
  SetForAll("pgquorum.region_failover", rng_.Chance(2, 3) ? "automatic" : "manual");
  if (!Calm()) {
    return Fail("the regions did not take effect: " + Describe());
  }
  remote_ack_promised_ = sync;
  RunUntil(now_ + 1000 * kMs);
  static constexpr void (World::*kStories[])(Node&) = {
      &World::LosePrimaryAlone, &World::LoseRemoteRegion, &World::LoseHomeRegion,
      &World::LoseHomeRegionAfterStall};
  (this->*kStories[rng_.Below(std::size(kStories))])(At(global_.rule().primary));
  if (!Calm()) {
    return Fail("not healed after the loss of a region: " + Describe());
  }
  for (uint64_t i = rng_.Below(3); i > 0; --i) {
    InChaos(Ms(0, 9000), [this] { CutRegionOff(AnyNode().region, Ms(300, 8000)); });
  }
}

void World::CutRegionOff(std::size_t region, TimeNs time) {
  Trace("region " + std::to_string(region) + " is cut off");
  for (const Node& inside : nodes_) {
    for (const Node& outside : nodes_) {
      if (inside.region == region && outside.region != region) {
        Cut(inside, outside, time);
        Cut(outside, inside, time);
      }
    }
  }
}

std::vector<Node*> World::FollowersIn(std::size_t region) {
  std::vector<Node*> followers;
  for (Node& node : nodes_) {
    if (node.region == region && !node.witness && !node.delayed && !node.left) {
      followers.push_back(&node);
    }
  }
  return followers;
}

Node* World::AwaitSuccessor(const Node& primary, TimeNs patience) {
  const auto replaced = [&] { return SettledPrimary() != nullptr && SettledPrimary() != &primary; };
  return RunUntil(now_ + patience, replaced) ? SettledPrimary() : nullptr;
}

void World::LosePrimaryAlone(Node& primary) {
  KillNode(primary, 4000 * kMs);
  const Node* next = AwaitSuccessor(primary, 3500 * kMs);
  if (FollowersIn(primary.region).size() > 1 &&
      (next == nullptr || next->region != primary.region || accepted_loss_)) {
    Fail("R2: no failover inside the region: " + Describe());
  }
}

void World::LoseRemoteRegion(Node& /*primary*/) {
  const TimeNs time = global_.settings().dead_voter_timeout + 3000 * kMs;
  CutRegionOff(1, time);
  RunUntil(now_ + time);
  if (!remote_ack_promised_ && acknowledged_at_ < now_ - 500 * kMs) {
    Fail("R1: commits wait for an asynchronous region: " + Describe());
  }
}

// The region lives on, and its standbys answer the primary late.
void World::LoseHomeRegion(Node& primary) {
  const TimeNs began = now_;
  CutRegionOff(primary.region, 10'000 * kMs);
  for (Node* node : FollowersIn(primary.region)) {
    node->pg_paused_until = node != &primary && rng_.Chance(1, 2) ? now_ + 7000 * kMs : 0;
  }
  const Epoch epoch = global_.highest_epoch();
  const bool third_site = std::ranges::count(nodes_, 2U, &Node::region) > 0;
  const bool third_copy = !FollowersIn(2).empty();
  const bool automatic = global_.settings().region_failover == Settings::RegionFailover::kAutomatic;
  const bool expected = remote_ack_promised_ ? third_copy : third_site && automatic;
  const Node* next = AwaitSuccessor(primary, 9000 * kMs);
  if ((next != nullptr) != expected || (expected && next->region != (third_copy ? 2 : 1))) {
    Fail("R3: not the expected primary after the loss of its region: " + Describe());
  } else if (accepted_loss_ && revoked_at_[epoch] < began + kTakeoverTimeout * 9 / 10) {
    Fail("R3: a takeover before region_failover_timeout");
  }
  RunUntil(began + 10'000 * kMs);
}

// Reports and leases flow while the WAL does not. CheckBoundedLoss() judges what follows.
void World::LoseHomeRegionAfterStall(Node& primary) {
  const TimeNs stall = Ms(1000, 10'000);
  for (Node& node : nodes_) {
    node.pg_paused_until = node.region != primary.region ? now_ + stall + 100 * kMs : 0;
  }
  RunUntil(now_ + stall);
  for (Node& node : nodes_) {
    if (node.region != primary.region && !node.witness) {
      PgDisconnect(node);
    }
  }
  CutRegionOff(primary.region, 7000 * kMs);
  RunUntil(now_ + 7000 * kMs);
}

// Commits wait for all followers on the chosen side, and for others only to reach minimum_acks.
bool World::HasRegionalVoters(const Node& primary) {
  std::size_t regular = 0;
  for (const Node& node : nodes_) {
    if (!node.witness && !node.delayed && !node.left && &node != &primary &&
        (node.region != primary.region) == global_.settings().sync_regions()) {
      ++regular;
      if (!global_.rule().IsVoter(node.id)) {
        return false;
      }
    }
  }
  return global_.rule().voters.size() - 1 == std::max<std::size_t>(regular, global_.MinAcks());
}

void World::CheckRemoteCopy(const Node& primary, uint64_t row) {
  acknowledged_rows_.emplace(row, now_);
  remote_ack_promised_ = remote_ack_promised_ && global_.settings().sync_regions() &&
                         global_.MinAcks() > 0 && !LossAllowed();
  if (remote_ack_promised_ && std::ranges::none_of(nodes_, [&](const Node& node) {
        return node.region != primary.region && (Holds(node, row) || node.restored);
      })) {
    Fail("R1: row " + std::to_string(row) + " is acknowledged, and in one region alone");
  }
}

void World::CheckBoundedLoss(const std::unordered_set<uint64_t>& rows) {
  std::set<TimeNs> lost;
  for (const auto& [row, at] : std::exchange(acknowledged_rows_, {})) {
    if (rows.contains(row)) {
      acknowledged_rows_.emplace(row, at);
    } else {
      lost.insert(at);
    }
  }
  if (!lost.empty() && !loss_ordered_ && *lost.rbegin() - *lost.begin() > kAcceptableLoss) {
    Fail("R5: a takeover has lost the commits of more than max_acceptable_lag");
  }
}

}  // namespace pgquorum::failover::sim
