// Gray failures: the worker reports as ever, while its server is of no use, or only seems so.
#include <algorithm>

#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/sim/world.h"

namespace pgquorum::failover::sim {
namespace {

constexpr TimeNs kReplacedWithin = 5000 * kMs;
constexpr TimeNs kWatchedFor = 8000 * kMs;
// An appointment's timeout, the proofs, a restart, and a rewind for the next barrier.
constexpr TimeNs kAppointeeReplacedWithin = 30'000 * kMs;
constexpr std::size_t kHangs = SIZE_MAX;  // for Sender::sent
constexpr char kSmallLag[] = "1000";

void StreamOnlyTo(Node& primary, const std::vector<NodeId>& holders) {
  for (auto& [id, sender] : primary.pg.senders) {
    sender.sent = Contains(holders, id) ? sender.sent : kHangs;
  }
}

}  // namespace

bool World::PortAdmits(const Node& server, const Node& client) const {
  return !server.obstructed && server.port != Port::kBlocked && server.port != Port::kDenies &&
         server.blocked_for != client.id;
}

// A firewall also ends the streams; a denial is for new connections.
void World::SetPort(Node& node, Port port) {
  Trace("port of " + IdText(node.id) + ": " + std::to_string(static_cast<int>(port)));
  node.port = port;
  for (Node& standby : nodes_) {
    if (port == Port::kBlocked && standby.pg.upstream == node.id) {
      PgDisconnect(standby);
    }
  }
}

// True if the node has something new to report.
bool World::StepLogins(Node& node, TimeNs clock) {
  if (!node.cluster->created()) {
    return false;
  }
  for (const LoginOrder& order : node.prober->Step(WithoutRaft(*node.cluster, node.peers, clock))) {
    const Node& server = At(order.node);
    LoginOutcome outcome = LoginOutcome::kAccepted;
    TimeNs takes = Ms(5, 40);
    if (server.port == Port::kDenies) {
      outcome = LoginOutcome::kDenied;
    } else if (!PortAdmits(server, node) || server.port == Port::kCrowded ||
               !Reaches(node, server) || !Reaches(server, node)) {
      outcome = LoginOutcome::kUnreachable;
      takes = LoginCheckTime(node.cluster->settings());
    } else if (server.pg.state == PgState::kDown || server.pg.state == PgState::kStarting) {
      outcome = LoginOutcome::kUnreachable;
    } else if (server.port == Port::kBusy) {
      outcome = LoginOutcome::kBusy;
    }
    takes += std::max<TimeNs>(0, server.pg_paused_until - now_);
    After(takes, node, Domain::kWorker, [this, &node, id = server.id, outcome] {
      node.prober->Finish(id, outcome, "");
      PumpSoon(node);
    });
  }
  Logins logins{node.prober->Last(), node.port == Port::kCrowded};
  const bool changed = node.report.logins != logins;
  node.report.logins = std::move(logins);
  return changed;
}

bool World::FaultPort(Node& node, Node& other) {
  if (node.witness) {
    return false;
  }
  if (rng_.Chance(1, 2)) {
    KeepUp(node, other);
  }
  InChaos(Ms(50, 500), [this, &node] {
    SetPort(node, rng_.Chance(2, 3) ? Port::kBlocked : Port::kDenies);
    InChaos(Ms(1000, 9000), [this, &node] { SetPort(node, Port::kOpen); });
  });
  // Then the old primary's pledge is needed, and what only it and that standby have.
  if (&other != &node && rng_.Chance(1, 2)) {
    InChaos(Ms(500, 900), [this, &other] { KillNode(other, Ms(4000, 9000)); });
  }
  return true;
}

void World::ExpectStays(Node& primary, const char* although) {
  const Epoch epoch = global_.highest_epoch();
  if (RunUntil(now_ + kWatchedFor, [&] { return global_.highest_epoch() != epoch; })) {
    Fail("node " + IdText(primary.id) + " was revoked although " + although + ": " + Describe());
  }
}

void World::ExpectReplaced(Node& node, TimeNs within, const char* why) {
  const auto replaced = [&] { return SettledPrimary() != nullptr && SettledPrimary() != &node; };
  if (!RunUntil(now_ + within, replaced)) {
    Fail("node " + IdText(node.id) + " was not replaced in time, " + why + ": " + Describe());
  }
}

void World::RequestSwitchover(Node& asked, NodeId target) {
  RequestFailover request;
  request.id = RequestId(++unique_);
  request.target = target;
  request.now_us = now_ / 1000;
  RaftPropose(asked, request);
}

void World::ImpairPrimary(Node& primary) {
  coverage_.Hit(Point::kPrimaryImpaired);
  const uint64_t how = rng_.Below(4);
  if (how == 0) {
    primary.blocked_for = Standbys().front()->id;
    ExpectStays(primary, "only one member cannot reach it");
  } else if (how == 1) {
    SetPort(primary, rng_.Chance(1, 2) ? Port::kBusy : Port::kCrowded);
    ExpectStays(primary, "it is only busy");
  } else {
    SetPort(primary, how == 2 ? Port::kBlocked : Port::kDenies);
    ExpectReplaced(primary, kReplacedWithin, "though nobody can log in");
  }
}

// The standbys that alone have the last commits die when the unreachable primary is revoked.
void World::LoseHoldersDuringLockout(Node& primary) {
  std::vector<NodeId> holders = global_.rule().sync;
  holders.resize(global_.rule().n);
  StreamOnlyTo(primary, holders);
  RunUntil(now_ + 300 * kMs);
  SetPort(primary, Port::kBlocked);
  RunUntil(now_ + kReplacedWithin, [this] { return global_.recruiting().has_value(); });
  for (const NodeId holder : holders) {
    KillNode(At(holder), kWatchedFor);
  }
  if (global_.MinAcks() > 0) {
    ExpectReplaced(primary, kAppointeeReplacedWithin, "though the standbys are back");
  } else {
    RunUntil(now_ + 2 * kWatchedFor);  // it may go on alone, and then has commits of its own
    ExpectStays(primary, "nobody else can get its commits");
  }
}

// What hits all nodes alike: a role without LOGIN, or disks of one size.
void World::ImpairEverybody(Node& primary) {
  coverage_.Hit(Point::kEverybodyImpaired);
  const bool full = rng_.Chance(1, 2);
  for (Node& node : nodes_) {
    node.pg.disk_full = full && !node.witness;
    node.port = full ? Port::kOpen : Port::kDenies;
  }
  RequestSwitchover(primary, NodeId());
  ExpectStays(primary, "no other node can do better");
}

// The backlog is there from the start, or grows during the primary's checkpoint.
void World::SwitchOverToBacklog(Node& primary) {
  coverage_.Hit(Point::kSwitchoverToBacklog);
  Node& target = *Standbys().front();
  SetForAll("pgquorum.max_switchover_lag", kSmallLag);
  const bool drains_first = rng_.Chance(1, 2);
  if (drains_first) {
    primary.checkpoints_from = kNever;
    RequestSwitchover(primary, target.id);
    RunUntil(now_ + 2000 * kMs);
  }
  target.pg.replay_held_until = now_ + 2000 * kMs + kWatchedFor;
  RunUntil(now_ + 2000 * kMs);
  primary.checkpoints_from = 0;
  if (!drains_first) {
    RequestSwitchover(primary, target.id);
  }
  const auto pauses = [&] { return !primary.pg.gate; };
  if (RunUntil(target.pg.replay_held_until, pauses)) {
    Fail("writes pause for a target that has not replayed its WAL: " + Describe());
  }
}

// The dead node is the target, or makes the others depend on a primary that may not start again.
void World::SwitchOverBesideDeadNode(Node& primary) {
  if (global_.members().size() != 3 || global_.rule().sync.size() != 2) {
    return;
  }
  const std::vector<NodeId> standbys = global_.rule().sync;
  KillNode(At(standbys.front()), 2 * kWatchedFor);
  primary.obstructed = rng_.Chance(1, 2);
  RunUntil(now_ + kReplacedWithin);
  if (Node& other = At(standbys.back()); IsLeader(other)) {
    [[maybe_unused]] const Status status =
        other.raft.core->TransferLeadership(consensus::ToRaft(primary.id));
    RunUntil(now_ + 1000 * kMs);
  }
  RequestSwitchover(primary, primary.obstructed ? standbys.back() : standbys.front());
  ExpectStays(primary, "a switchover would leave no majority");
  if (global_.PendingRequest() != nullptr) {
    Fail("a switchover beside a dead node is not refused: " + Describe());
  }
}

// Nobody can connect to the next primary, or it cannot begin its promotion.
void World::ImpairAppointee(Node& primary) {
  const Epoch epoch = global_.highest_epoch();
  const bool blocked = rng_.Chance(1, 2);
  KillNode(primary, Ms(2000, 8000));
  const auto appointed = [&] { return global_.highest_epoch() != epoch && !global_.recruiting(); };
  if (global_.rule().voters.size() < 3 || !RunUntil(now_ + kWatchedFor, appointed)) {
    return;
  }
  coverage_.Hit(Point::kAppointeeImpaired);
  Node& appointee = At(global_.appointment().node);
  if (blocked) {
    SetPort(appointee, Port::kBlocked);
  } else {
    appointee.promotes_from = kNever;
  }
  ExpectReplaced(appointee, kAppointeeReplacedWithin, "though it cannot settle");
}

// In asynchronous mode the streams hang. Then all nodes lose power, and the primary returns last.
void World::LosePowerWhileLagging(Node& primary) {
  coverage_.Hit(Point::kPowerLostWhileLagging);
  ever_async_ = true;
  SetForAll("pgquorum.replication_mode", "async");
  SetForAll("pgquorum.max_failover_lag", kSmallLag);
  RunUntil(now_ + 1000 * kMs);
  StreamOnlyTo(primary, {});
  RunUntil(now_ + 3000 * kMs);
  const uint64_t end = PgEnd(primary);
  for (Node& node : nodes_) {
    KillNode(node, &node == &primary ? kWatchedFor : Ms(100, 1000));
  }
  const auto serves = [this] { return SettledPrimary() != nullptr; };
  if (RunUntil(now_ + kPatience, serves) && PgEnd(*SettledPrimary()) < end) {
    Fail("a standby beyond max_failover_lag was promoted: " + Describe());
  }
}

// A standby has all WAL, perhaps alone, and does not get it replayed.
void World::LosePrimaryBesideBacklog(Node& primary) {
  if (global_.rule().sync.size() < 2) {
    return;
  }
  coverage_.Hit(Point::kPrimaryLostBesideBacklog);
  Node& slow = At(global_.rule().sync.front());
  slow.pg.replay_held_until = now_ + kWatchedFor;
  slow.pg.replay_slow = true;
  if (global_.rule().n == 1 && rng_.Chance(1, 2)) {
    StreamOnlyTo(primary, {slow.id});
  }
  RunUntil(now_ + 300 * kMs);
  KillNode(primary, kWatchedFor);
  ExpectReplaced(primary, kReplacedWithin, "because one standby replays slowly");
}

// The standby that alone has the last commits goes back to before them. The primary dies when the
// Raft log is repaired, but not the WAL.
void World::RevertOnlyHolder(Node& primary) {
  const Rule rule = global_.rule();
  if (rule.sync.size() < 2 || rule.n != 1 || IsLeader(At(rule.sync.front()))) {
    return;
  }
  coverage_.Hit(Point::kHolderReverted);
  Node& holder = At(rule.sync.front());
  StreamOnlyTo(primary, {holder.id});
  raft::test::ModelDisk snapshot = *holder.raft.disk;
  snapshot.DropPending();
  const std::size_t records = holder.pg.durable;
  SetForAll("pgquorum.max_switchover_lag", kSmallLag);
  RunUntil(now_ + 400 * kMs);
  KillNode(holder, 300 * kMs);
  primary.blocked_for = holder.id;
  RunUntil(now_ + 100 * kMs);
  *holder.raft.disk = std::move(snapshot);
  holder.pg.wal.resize(holder.pg.durable = records);
  const auto refilled = [&holder] { return holder.up && holder.raft.current; };
  RunUntil(now_ + kWatchedFor, refilled);
  RunUntil(now_ + Ms(50, 600));
  KillNode(primary, Ms(3000, 6000));
}

// It starts again without commits that it has acknowledged, and with a Raft log that tells nothing.
void World::RevertPrimary(Node& primary) {
  if (global_.rule().sync.size() < 2) {
    return;
  }
  coverage_.Hit(Point::kPrimaryReverted);
  const std::size_t records = primary.pg.durable;
  RunUntil(now_ + 1000 * kMs);
  PgCrash(primary, Ms(100, 600));
  primary.pg.wal.resize(primary.pg.durable = records);
}

// One gray failure alone, with the default settings; then everybody back.
void World::CheckGrayFailure() {
  static constexpr std::array kFailures = {&World::ImpairPrimary,
                                           &World::ImpairPrimary,
                                           &World::ImpairEverybody,
                                           &World::SwitchOverToBacklog,
                                           &World::SwitchOverBesideDeadNode,
                                           &World::ImpairAppointee,
                                           &World::LosePowerWhileLagging,
                                           &World::LoseHoldersDuringLockout,
                                           &World::LosePrimaryBesideBacklog,
                                           &World::RevertOnlyHolder,
                                           &World::RevertPrimary};
  if (!CanFailOver()) {
    return;
  }
  // What the members found during the faults is tried anew.
  RunUntil(now_ + kWatchInterval + Ms(1000, 3000));
  if (Node* primary = SettledPrimary(); primary != nullptr && violation_.empty()) {
    (this->*kFailures[rng_.Below(kFailures.size())])(*primary);
  }
  Heal();
  for (Node& node : nodes_) {
    node.blocked_for = NodeId();
  }
  const auto joined = [this] { return global_.PendingRequest() == nullptr && AllJoined(); };
  RunUntil(now_ + kWatchedFor);
  RunUntil(now_ + kPatience, joined);
  DefaultSettings();
  RunUntil(now_ + 500 * kMs);
  if (!RunUntil(now_ + kPatience, joined)) {
    Fail("not healed after a gray failure: " + Describe());
  }
}

}  // namespace pgquorum::failover::sim
