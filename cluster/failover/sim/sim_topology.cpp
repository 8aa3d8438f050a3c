// An administrator reshapes the cluster while things go wrong: roles, tags, the preference, fences
// and drains. What the cluster must look like afterwards is worked out here, without the policies.
#include <algorithm>
#include <string>

#include "cluster/failover/node_records.h"
#include "cluster/failover/node_role.h"
#include "cluster/failover/node_tags.h"
#include "cluster/failover/orders.h"
#include "cluster/failover/sim/world.h"
#include "cluster/failover/state_helpers.h"
#include "cluster/failover/topology.h"

namespace pgquorum::failover::sim {
namespace {

// Below dead_voter_timeout, after which every lost voter is replaced anyway.
constexpr TimeNs kAfterStandbyLoss = 3500 * kMs;

PutRecord Put(const std::string& space, const std::string& key, const std::string& value) {
  return {space, key, value, std::nullopt, std::nullopt};
}

NodeId Named(const ClusterState& cluster, NodeId node) {
  const Member* source = cluster.FindMember(TagOf(cluster, node, kReplicateFromTag));
  return source != nullptr ? source->id : NodeId();
}

// Zero if the tag has no effect.
NodeId ExpectedSource(const ClusterState& cluster, NodeId node) {
  std::set<NodeId> seen;
  for (NodeId at = Named(cluster, node); at && seen.insert(at).second;) {
    at = Named(cluster, at);
  }
  const NodeId source = Named(cluster, node);
  return seen.contains(node) || source == cluster.rule().primary ? NodeId() : source;
}

bool ExpectedDelayed(const ClusterState& cluster, NodeId node) {
  return !cluster.FindMember(node)->info.voting && !TagOf(cluster, node, kApplyDelayTag).empty();
}

bool ExpectedReserve(const ClusterState& cluster, NodeId node) {
  return ExpectedSource(cluster, node) ||
         (HasTag(cluster, node, kNoSyncTag) && !cluster.settings().async());
}

// Every regular follower, and as many of the reserve as minimum_acks needs.
bool HasExpectedVoters(const ClusterState& cluster) {
  const Rule& rule = cluster.rule();
  std::size_t regular = 0;
  std::size_t reserve = 0;
  for (const auto& [id, member] : cluster.members()) {
    const bool follower = member.data() && member.info.voting;
    if (id == rule.primary) {
      continue;
    }
    if (follower && ExpectedReserve(cluster, id)) {
      ++reserve;
    } else if (rule.IsVoter(id) != follower) {
      return false;
    } else {
      regular += follower ? 1 : 0;
    }
  }
  const std::size_t needed = cluster.settings().async() ? 0 : cluster.MinAcks();
  return rule.voters.size() - 1 == std::clamp(needed, regular, regular + reserve);
}

bool HasExpectedList(const ClusterState& cluster) {
  const Rule& rule = cluster.rule();
  std::size_t preferred = 0;
  for (const NodeId voter : rule.voters) {
    if (voter != rule.primary && rule.n > 0 &&
        cluster.settings().preferred_standbys.find(cluster.NameOf(voter)) != std::string::npos) {
      ++preferred;
      if (!rule.IsSync(voter)) {
        return false;
      }
    }
  }
  const std::size_t all = rule.n > 0 ? rule.voters.size() - 1 : 0;
  return rule.sync.size() == (preferred > 0 ? std::max<std::size_t>(preferred, rule.n) : all);
}

std::vector<PutRecord> ExclusionsToLift(const ClusterState& cluster) {
  std::vector<PutRecord> removals;
  for (const std::string space : {kFenceSpace, kDrainSpace, kTagSpace}) {
    for (const auto& [key, record] : cluster.records().InSpace(space)) {
      if (space != kTagSpace || key.ends_with(kNoFailoverTag)) {
        removals.push_back(Put(space, key, ""));
      }
    }
  }
  return removals;
}

}  // namespace

void World::PlanTopology() {
  for (uint64_t i = rng_.Between(4, 14); i > 0; --i) {
    InChaos(rng_.Chance(1, 2) ? Ms(0, 1500) : Ms(0, 11'000), [this] { Reshape(AnyNode()); });
  }
}

// Each change is asked of any node, which checks it against what it knows.
void World::Reshape(Node& asked) {
  const Member* member = asked.up ? asked.cluster->FindMember(AnyNode().id) : nullptr;
  if (member == nullptr || !member->data()) {
    return;
  }
  const NodeId node = member->id;
  const NodeId other_id = AnyNode().id;
  const std::string other = "node" + IdText(other_id);
  switch (rng_.Below(12)) {
    case 0:
      return ChangeRole(asked, node, !member->info.voting);
    case 1:
      ChangeRole(asked, node, false);
      return InChaos(Ms(100, 1000), [this, &asked, name = member->info.name] {
        ChangeTag(asked, AnyNode().id, kReplicateFromTag, name);
      });
    case 2:
      return Delay(asked, At(node));
    case 3:
    case 4:
      if (rng_.Chance(1, 4)) {  // somebody else, at the same moment
        ChangeTag(asked, other_id, kReplicateFromTag, member->info.name);
      }
      return ChangeTag(asked, node, kReplicateFromTag, rng_.Chance(1, 8) ? "" : other);
    case 5:
      return ChangeTag(asked, node, kNoSyncTag, rng_.Chance(1, 5) ? "" : "true");
    case 6:
      return ChangeTag(asked, node, rng_.Chance(1, 2) ? kCloneFromTag : kNoFailoverTag, "true");
    case 7:
    case 8:
      coverage_.Hit(Point::kPreferenceChanged);
      return RaftPropose(asked,
                         SetSetting{"pgquorum.preferred_standbys",
                                    member->info.name + (rng_.Chance(1, 3) ? "," + other : "")});
    case 9:
      return Reinitialize(asked, At(node));
    default:
      if (node != asked.cluster->rule().primary) {
        coverage_.Hit(Point::kNodeExcluded);
        RaftPropose(asked, Put(rng_.Chance(1, 2) ? kFenceSpace : kDrainSpace, NodeKey(node), "x"));
      }
  }
}

void World::ChangeRole(Node& asked, NodeId node, bool voting) {
  const Member* member = asked.cluster->FindMember(node);
  const NodeRole role = voting ? NodeRole::kFollower : NodeRole::kObserver;
  if (CheckRoleChange(*asked.cluster, asked.peers, Clock(asked), *member, role).ok()) {
    coverage_.Hit(voting ? Point::kMadeFollower : Point::kMadeObserver);
    RaftPropose(asked, SetVoting{node, voting});
  }
}

void World::ChangeTag(Node& asked, NodeId node, const std::string& name, const std::string& value) {
  const Member* member = asked.up ? asked.cluster->FindMember(node) : nullptr;
  if (member == nullptr) {
    return;
  }
  if (const Result<NodeTag> tag = CheckTag(*asked.cluster, *member, name, value); tag.ok()) {
    Trace("tag " + name + " = " + value + " on " + IdText(node));
    RaftPropose(asked, PutTag(node, tag.value()));
  }
}

// Afterwards its worker restarts, and knows only a snapshot from before the tag at first.
void World::Delay(Node& asked, Node& node) {
  ChangeRole(asked, node.id, false);
  InChaos(Ms(100, 1000), [this, &asked, &node] {
    ChangeTag(asked, node.id, kApplyDelayTag, std::to_string(rng_.Between(1, 3)) + "s");
    InChaos(Ms(200, 2000), [this, &node] { FaultWorkerKilled(node, node); });
  });
}

void World::Reinitialize(Node& asked, Node& node) {
  Order order;
  order.kind = Order::Kind::kReinitialize;
  order.state = Order::State::kRunning;
  order.node = node.id;
  order.boot = node.pg.boot;
  order.epoch = asked.cluster->highest_epoch();
  RaftPropose(asked, StoreOrder(order));
}

// By what the leader knew: a record may still commit before the appointment does.
void World::CheckAppointment(const ClusterState& cluster, const Appoint& appoint) {
  const NodeId node = appoint.node;
  const bool exempt = node == cluster.OrderedTarget() || node == cluster.recruiting()->from;
  const bool unwanted = IsDrained(cluster, node) || HasTag(cluster, node, kNoFailoverTag) ||
                        !cluster.FindMember(node)->info.voting;
  if (IsFenced(cluster, node) || (unwanted && !exempt)) {
    Fail("node " + IdText(node) + " is appointed although it is excluded");
  }
}

// For as long as the run lasts: a proposal may arrive late.
void World::LiftExclusions() {
  for (const PutRecord& removal : ExclusionsToLift(global_)) {
    for (Node& node : nodes_) {
      if (IsLeader(node) && !keep_exclusions_) {
        RaftPropose(node, removal);
      }
    }
  }
  AfterWorld(300 * kMs, [this] { LiftExclusions(); });
}

bool World::HasExpectedShape(const Node& primary) {
  const Voters voters = primary.raft.machine->voters();
  for (const auto& [id, member] : global_.members()) {
    if (Contains(voters.current, id) != member.info.voting) {
      return false;
    }
    if (!member.data() || id == primary.id) {
      continue;
    }
    const NodeId source = ExpectedSource(global_, id);
    const bool cascades =
        source && !global_.rule().IsVoter(id) && !ExpectedDelayed(global_, source);
    if (At(id).pg.upstream != (cascades ? source : primary.id) ||
        (At(id).apply_delay_ms != 0) != ExpectedDelayed(global_, id)) {
      return false;
    }
  }
  return HasExpectedVoters(global_) && HasExpectedList(global_) &&
         ExclusionsToLift(global_).empty();
}

// The startup process of a standby that has, or had, an apply delay.
void World::ReplayOnSchedule(Node& node) {
  Pg& pg = node.pg;
  if (pg.state != PgState::kStandby || pg.replay_held_until > now_ || !node.ever_delayed) {
    return;
  }
  const auto* tag = global_.records().Find(kTagSpace, NodeKey(node.id, kApplyDelayTag));
  const bool promised =
      tag != nullptr && tag->version == node.delay_tag_version && ExpectedDelayed(global_, node.id);
  for (; pg.replayed < pg.wal.size(); ++pg.replayed) {
    const Record& next = pg.wal[pg.replayed];
    if (next.row != 0 && now_ < next.written_at + node.apply_delay_ms * kMs) {
      coverage_.Hit(Point::kReplayDelayed);
      return;
    }
    if (next.row != 0 && promised && node.apply_delay_ms == 0) {
      return Fail("delayed standby " + IdText(node.id) + " replays without its delay");
    }
  }
}

// One standby dies, or is fenced. Commits go on without it, and so do the standbys behind it.
void World::CheckStandbyLoss() {
  Node* primary = Calm() ? SettledPrimary() : nullptr;
  const std::vector<Node*> standbys = Standbys();
  if (primary == nullptr || standbys.empty()) {
    return;
  }
  const Rule& rule = global_.rule();
  Node& victim = rule.sync.size() == 1 && rng_.Chance(1, 2)
                     ? At(rule.sync.front())
                     : *standbys[rng_.Below(standbys.size())];
  const bool votes = global_.FindMember(victim.id)->info.voting;
  const bool replaced =
      !rule.IsVoter(victim.id) || rule.voters.size() - 2 >= rule.n || global_.MinAcks() >= rule.n;
  if (!replaced || (votes && primary->raft.machine->voters().current.size() < 3)) {
    return;
  }
  const TimeNs began = now_;
  keep_exclusions_ = rng_.Chance(1, 4);
  if (keep_exclusions_) {
    RaftPropose(*primary, Put(kFenceSpace, NodeKey(victim.id), "x"));
  } else {
    KillNode(victim, kAfterStandbyLoss + 500 * kMs);
  }
  coverage_.Hit(Point::kStandbyLost);
  Trace((keep_exclusions_ ? "standby fenced " : "standby lost ") + IdText(victim.id));
  const auto recovered = [&] {
    // A failover that was ordered during the chaos may commit only now.
    const auto starves = [&](const Node* node) {
      return node != &victim && node != SettledPrimary() && node->apply_delay_ms == 0 &&
             node->pg.received_at < began + 500 * kMs;
    };
    return acknowledged_at_ > began + 500 * kMs && std::ranges::none_of(standbys, starves) &&
           !(keep_exclusions_ && global_.rule().IsVoter(victim.id));
  };
  if (!RunUntil(began + kAfterStandbyLoss, recovered) && violation_.empty()) {
    Fail("the cluster still depends on standby " + IdText(victim.id) + ": " + Describe());
  }
  keep_exclusions_ = false;
  if (!RunUntil(now_ + kPatience, [this] { return AllJoined(); }) && violation_.empty()) {
    Fail("not healed after the loss of a standby: " + Describe());
  }
}

}  // namespace pgquorum::failover::sim
