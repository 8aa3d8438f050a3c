#include "cachefusion/table_lock_sim/world.h"

#include <cinttypes>
#include <cstdio>
#include <utility>

#include "base/sim/defects.h"
#include "cachefusion/ges/soft_edges.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {
Bug g_table_lock_bug = Bug::kNone;
}

#ifdef PGQUORUM_FUSION_BUGS
bool BugEnabled(Bug bug) {
  return bug == g_table_lock_bug;
}
#endif

namespace table_lock_sim {
namespace {

using CoreDefect = pgquorum::sim::CoreDefect<Bug>;

#ifdef PGQUORUM_FUSION_BUGS
constexpr auto kCore = std::to_array<CoreDefect>({
    {"primary-not-first", Bug::kPrimaryNotFirst},
    {"dead-writers-ignored", Bug::kDeadWritersIgnored},
    {"proxy-ends-at-death", Bug::kProxyEndsAtDeath},
    {"stale-proxy-answer", Bug::kStaleProxyAnswer},
    {"proxy-not-cancelled", Bug::kProxyNotCancelled},
    {"upgrade-queues", Bug::kUpgradeQueues},
    {"upgrade-passes-holders", Bug::kUpgradePassesHolders},
});
#else
constexpr std::span<const CoreDefect> kCore;
#endif
constexpr auto kWorld = std::to_array<pgquorum::sim::WorldDefect<WorldBugs>>({
    {"joiner-admitted-at-once", [](WorldBugs& bugs) { bugs.joiner_admitted_at_once = true; }},
    {"queue-edges-hard", [](WorldBugs& bugs) { bugs.queue_edges_hard = true; }},
    {"requests-hidden", [](WorldBugs& bugs) { bugs.requests_hidden = true; }},
    {"yield-forgets-place", [](WorldBugs& bugs) { bugs.yield_forgets_place = true; }},
});
constexpr pgquorum::sim::Defects<WorldBugs, Bug> kDefects(kCore, kWorld);

constexpr WaitId kQueueWait = PassiveWait(0);

LockOwner OwnerOf(std::size_t id) {
  return MakeOwner(InstanceId(1), id);
}

}  // namespace

const char* Name(Point point) {
  constexpr std::array kNames = {"locked",   "passed",   "reordered", "yielded",  "cancelled",
                                 "repeated", "deadlock", "death",     "failover", "join"};
  return kNames.at(static_cast<std::size_t>(point));
}

std::vector<std::string> BugNames() {
  return kDefects.Names();
}

bool EnableBug(std::string_view name, WorldBugs& world) {
  return kDefects.Enable(name, world, g_table_lock_bug);
}

void World::Note(Point point, uint64_t whose) {
  coverage_.Hit(point);
  if (trace_) {
    std::printf("%s %" PRIu64 "\n", Name(point), whose);
  }
}

void World::Join() {
  RosterEntry entry;
  entry.boot = ++last_number_;
  if (!roster_.Join(entry).ok()) {
    return;
  }
  Note(Point::kJoin, roster_.last.value());
  Server& server = servers_[roster_.last];
  for (std::size_t id = 0; id < transactions_.size() && !bugs_.joiner_admitted_at_once; ++id) {
    if (std::ranges::max(transactions_[id].modes) >> (kRowExclusive + 1) != 0) {
      server.admitted_after.insert(id);
    }
  }
}

void World::ChangeRoster() {
  RosterEntry& life = roster_.entries[random_.Below(roster_.entries.size())];
  if (!life.live()) {
    life.resolved = true;
  } else if (!servers_.contains(roster_.primary)) {
    Note(Point::kFailover, life.incarnation.value());
    roster_.primary = life.incarnation;
  } else if (servers_.size() > 2) {
    Note(Point::kDeath, life.incarnation.value());
    routes_differ_ = true;
    life.state = LifeState::kFenced;
    servers_.erase(life.incarnation);
  } else {
    Join();
  }
}

void World::Begin() {
  const auto& [life, server] =
      *std::next(servers_.begin(), static_cast<int>(random_.Below(servers_.size())));
  if (std::ranges::all_of(server.admitted_after, [this](std::size_t id) {
        return transactions_[id].phase == Phase::kEnded;
      })) {
    transactions_.push_back({life, random_.Between(1, 3)});
  }
}

void World::Release(std::size_t id, uint64_t from) {
  Transaction& transaction = transactions_[id];
  transaction.phase = Phase::kReleasing;
  transaction.order = {{id, 0, ++last_number_}, 0, from};
  transaction.modes = from == 0 ? Modes() : transaction.modes;
  servers_.at(transaction.home).Release(id, UINT64_MAX);
}

bool World::Ask(Transaction& transaction, Incarnation life) {
  const Claim& claim = transaction.order.claim;
  Server& server = servers_.at(life);
  if (life == transaction.home) {
    if (std::exchange(transaction.asked_home, claim.number) != claim.number) {
      progressed_ = true;
      server.locks[claim.table].Request(claim);
    }
    return !server.Waits(claim.owner);
  }
  Proxy& proxy = server.proxies[claim.owner];
  if (std::exchange(proxy.sent, claim.number) != claim.number) {
    proxy.in_flight.push_back(transaction.order);
  } else if (random_.Chance(1, 50)) {
    Note(Point::kRepeated, claim.owner);
    proxy.in_flight.push_back(transaction.order);
  }
  return proxy.answered == claim.number;
}

void World::ContinueLock(std::size_t id) {
  Transaction& transaction = transactions_[id];
  const std::size_t mode = transaction.order.claim.mode;
  const uint32_t table = transaction.order.claim.table;
  // On the primary, the lock is taken before the route begins.
  if ((mode <= kRowExclusive || transaction.home_first) && !Ask(transaction, transaction.home)) {
    return;
  }
  const bool has_it = (transaction.modes[table] >> mode & 1) != 0;
  if (mode > kRowExclusive && !has_it && !transaction.route.IsComplete(roster_)) {
    const RosterEntry* life = transaction.route.Next(roster_);
    if (life != nullptr && Ask(transaction, life->incarnation)) {
      progressed_ = true;
      transaction.route.Visit(*life);
    }
    return;
  }
  Note(Point::kLocked, id);
  for (const Transaction& other : transactions_) {
    if (&other != &transaction && (other.modes[table] & kConflicts[mode]) != 0) {
      broken_ = "two transactions have conflicting locks";
    }
  }
  transaction.modes[table] |= 1 << mode;
  transaction.phase = Phase::kIdle;
}

void World::Step(std::size_t id) {
  Transaction& transaction = transactions_[id];
  if (transaction.phase == Phase::kLocking) {
    ContinueLock(id);
  } else if (transaction.phase == Phase::kReleasing) {
    if (std::ranges::all_of(servers_, [&](const auto& entry) {
          return !entry.second.proxies.contains(id) || Ask(transaction, entry.first);
        })) {
      servers_.at(transaction.home).Release(id, transaction.order.from);
      transaction.phase = transaction.order.from == 0 ? Phase::kEnded : Phase::kIdle;
    }
  } else if (const std::optional<Order> again = std::exchange(transaction.yielded, {})) {
    transaction.order = *again;
    transaction.order.claim.number = ++last_number_;
    transaction.phase = Phase::kLocking;
  } else if (transaction.locks_left-- == 0) {
    Release(id, 0);
  } else {
    const auto table = static_cast<uint32_t>(random_.Below(tables_));
    std::size_t held = kRowExclusive;
    while (held != 0 && (transaction.modes[table] >> held & 1) == 0) {
      --held;
    }
    transaction.order = {{id, random_.Between(1, kAccessExclusive), ++last_number_, table}, held};
    transaction.route = {};
    transaction.home_first = transaction.home == roster_.primary;
    transaction.phase = Phase::kLocking;
    if (trace_) {
      std::printf("%zu at %" PRIu64 " wants mode %zu of %u\n", id,
                  uint64_t{transaction.home.value()}, transaction.order.claim.mode, table);
    }
  }
}

void World::StepProxy(Server& server, std::size_t owner, Proxy& proxy) {
  if (!proxy.in_flight.empty()) {
    progressed_ = true;
    proxy.wanted = proxy.in_flight.front();
    proxy.in_flight.pop_front();
  }
  if (HasOutcomes(roster_, transactions_[owner].home)) {
    proxy.wanted = {{owner, 0, UINT64_MAX}};
  }
  const Claim& claim = proxy.wanted.claim;
  switch (NextProxyStep(server.Waits(owner), proxy.ordered, claim.number)) {
    case ProxyStep::kWait:
      if (!server.locks[claim.table].AdvanceUpgrade(claim, proxy.wanted.held)) {
        return;
      }
      Note(Point::kPassed, owner);
      break;
    case ProxyStep::kCancel:
      server.Release(owner, UINT64_MAX);
      break;
    case ProxyStep::kOrder:
      proxy.ordered = claim.number;
      if (claim.mode == 0) {
        server.Release(owner, proxy.wanted.from);
      } else {
        server.locks[claim.table].Request(claim);
      }
      break;
    case ProxyStep::kReply:
      if (std::exchange(proxy.answered, claim.number) == claim.number) {
        return;
      }
  }
  progressed_ = true;
}

void World::Round(uint64_t odds) {
  for (Transaction& transaction : transactions_) {
    if (transaction.phase != Phase::kEnded && roster_.Find(transaction.home)->resolved) {
      transaction.modes = {};
      transaction.phase = Phase::kEnded;
    }
  }
  for (std::size_t id = 0; id < transactions_.size(); ++id) {
    const Phase before = transactions_[id].phase;
    if (before != Phase::kEnded && servers_.contains(transactions_[id].home) &&
        random_.Chance(1, before == Phase::kIdle ? odds * odds * odds : odds)) {
      Step(id);
      progressed_ |= transactions_[id].phase != before;
    }
  }
  for (auto& [life, server] : servers_) {
    for (auto& [owner, proxy] : server.proxies) {
      if (random_.Chance(1, odds)) {
        StepProxy(server, owner, proxy);
      }
    }
  }
}

// At a standstill, when each transaction waits at one server.
std::vector<WaitEdge> World::Edges() {
  std::vector<WaitEdge> edges;
  for (const auto& [life, server] : servers_) {
    for (std::size_t id = 0; id < transactions_.size(); ++id) {
      const Transaction& transaction = transactions_[id];
      const Claim& claim = transaction.order.claim;
      if (!server.locks[claim.table].Waits(id)) {
        continue;
      }
      const std::size_t held = life == transaction.home ? 0 : transaction.order.held;
      for (const auto& [other, modes] : server.locks[claim.table].Blockers(claim, held)) {
        if (modes != 0 && (modes & ~kConflicts[held]) == 0) {
          broken_ = "a holder waits for a request that waits for it";
        }
        const bool queued = modes == 0 && !bugs_.queue_edges_hard;
        edges.push_back({OwnerOf(id), queued ? kQueueWait : WaitId(claim.number), OwnerOf(other),
                         queued ? kQueuedBehind : HeldTable(TableModes(claim.table, modes))});
      }
      if (claim.mode > kRowExclusive && !bugs_.requests_hidden) {
        edges.push_back(RequestOnRoute(OwnerOf(id), claim.number,
                                       TableModes(claim.table, 1 << claim.mode), false));
      }
    }
  }
  return edges;
}

bool World::IsDeadlockedOnOneServer(std::size_t id) const {
  std::set<std::size_t> awaited;
  for (std::deque<std::size_t> open = {id}; !open.empty(); open.pop_front()) {
    const Claim& claim = transactions_[open.front()].order.claim;
    for (std::size_t other = 0; other < transactions_.size(); ++other) {
      if (other != claim.owner &&
          (transactions_[other].modes[claim.table] & kConflicts[claim.mode]) != 0 &&
          awaited.insert(other).second) {
        open.push_back(other);
      }
    }
  }
  return awaited.contains(id);
}

void World::Treat(const DeadlockVictim& victim) {
  const std::size_t id = AgeOf(victim.owner);
  Transaction& transaction = transactions_[id];
  const Claim claim = transaction.order.claim;
  if (victim.wait == kQueueWait) {
    Note(Point::kReordered, id);
    for (auto& [life, server] : servers_) {
      server.locks[claim.table].PassQueue(claim);
    }
  } else if (victim.wait == PassiveWait(claim.number)) {
    Note(Point::kYielded, id);
    routes_differ_ = true;
    transaction.route.Yield(*transaction.route.Next(roster_));
    transaction.route = bugs_.yield_forgets_place ? LockRoute() : transaction.route;
    transaction.home_first = false;
    transaction.yielded = transaction.order;
    Release(id, claim.number);
  } else {
    Note(Point::kDeadlock, id);
    if (!IsDeadlockedOnOneServer(id)) {
      broken_ = "a deadlock that one server would not have";
    }
    Release(id, 0);
  }
}

// Runs all transactions to their ends.
void World::Drain() {
  for (RosterEntry& life : roster_.entries) {
    life.resolved = !life.live();
  }
  constexpr int kMostStandstills = 200;
  for (int standstills = 0; broken_.empty(); ++standstills) {
    do {
      Round(1);
    } while (std::exchange(progressed_, false));
    if (std::ranges::count(transactions_, Phase::kReleasing, &Transaction::phase) != 0) {
      broken_ = "a release waits";
    } else if (std::ranges::count(transactions_, Phase::kLocking, &Transaction::phase) == 0) {
      return;
    } else if (!routes_differ_ && std::ranges::all_of(transactions_, [](const auto& t) {
                 return t.modes == Modes();
               })) {
      broken_ = "requests with the same route wait for each other";
    } else if (standstills == kMostStandstills) {
      broken_ = "the detector does not end a standstill";
    } else {
      DeadlockDetector detector;
      detector.Reset(InstanceSet(InstanceSet::Bit(InstanceId(1))));
      const std::vector<WaitEdge> edges = Edges();
      while (detector.round() < 2 && detector.StartRound()) {
        for (const DeadlockVictim& victim :
             detector.AddEdges(InstanceId(1), detector.round(), edges, {})) {
          Treat(victim);
        }
      }
    }
  }
}

std::string World::Run() {
  constexpr int kRounds = 200;
  for (uint64_t left = random_.Between(2, 4); left > 0; --left) {
    Join();
  }
  roster_.primary = roster_.entries[random_.Below(roster_.entries.size())].incarnation;
  tables_ = random_.Between(1, kTables);
  const bool calm = random_.Chance(1, 2);
  for (int round = 0; round < kRounds && broken_.empty(); ++round) {
    if (random_.Chance(1, 10)) {
      Begin();
    }
    if (!calm && random_.Chance(1, 20)) {
      ChangeRoster();
    }
    // As by lock_timeout, within a savepoint or not.
    if (const std::size_t id = random_.Below(100); id < transactions_.size() &&
                                                   transactions_[id].phase == Phase::kLocking &&
                                                   servers_.contains(transactions_[id].home)) {
      Note(Point::kCancelled, id);
      Release(id, random_.Chance(1, 2) ? transactions_[id].order.claim.number : 0);
    }
    if (random_.Chance(1, 60)) {
      Drain();
    } else {
      Round(2);
    }
  }
  Drain();
  const bool released = std::ranges::all_of(servers_, [](const auto& entry) {
    return std::ranges::all_of(entry.second.locks, &ServerLock::empty);
  });
  return broken_.empty() && !released ? "a lock has outlived its transaction" : broken_;
}

}  // namespace table_lock_sim
}  // namespace pgquorum::fusion
