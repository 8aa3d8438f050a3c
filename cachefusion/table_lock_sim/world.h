// Transactions lock tables by the rules of service/table_lock_rules.h, while calls are delayed
// and repeated, waits are cancelled, and instances die and join. The promises:
//
//   - No two transactions that may still commit have conflicting locks.
//   - The detector ends every standstill. It fails a transaction only in a cycle of waits for
//     complete locks, which no order of one server's queues would break.
//   - A holder passes the requests that wait for it, without the detector.
//   - Requests with the same route need no detector, unless one of them holds a lock.
//   - A release never waits, and no lock is left at the end.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/random.h"
#include "base/sim/coverage.h"
#include "cachefusion/ges/deadlock.h"
#include "cachefusion/table_lock_sim/server_lock.h"

namespace pgquorum::fusion::table_lock_sim {

enum class Point {
  kLocked,
  kPassed,
  kReordered,
  kYielded,
  kCancelled,
  kRepeated,
  kDeadlock,
  kDeath,
  kFailover,
  kJoin,
  kCount
};
const char* Name(Point point);
using Coverage = pgquorum::sim::Coverage<Point>;

struct WorldBugs {
  bool joiner_admitted_at_once = false;
  bool queue_edges_hard = false;
  bool requests_hidden = false;
  bool yield_forgets_place = false;
};
std::vector<std::string> BugNames();
bool EnableBug(std::string_view name, WorldBugs& world);

class World {
 public:
  World(uint64_t seed, const WorldBugs& bugs, Coverage& coverage, bool trace)
      : random_(seed), bugs_(bugs), coverage_(coverage), trace_(trace) {}
  // The promise that is broken, or nothing.
  std::string Run();

 private:
  static constexpr uint32_t kTables = 3;
  using Modes = std::array<int, kTables>;

  // Without a mode, it releases the locks from number `from` on.
  struct Order {
    Claim claim;
    std::size_t held = 0;
    uint64_t from = 0;
  };
  struct Proxy {
    std::deque<Order> in_flight;
    Order wanted;
    uint64_t sent = 0;
    uint64_t ordered = 0;
    uint64_t answered = 0;
  };
  struct Server {
    std::array<ServerLock, kTables> locks;
    std::map<std::size_t, Proxy> proxies;
    std::set<std::size_t> admitted_after;  // transactions

    bool Waits(std::size_t owner) const {
      return std::ranges::any_of(locks, [owner](const ServerLock& l) { return l.Waits(owner); });
    }
    void Release(std::size_t owner, uint64_t from) {
      for (ServerLock& lock : locks) {
        lock.Release(owner, from);
      }
    }
  };
  enum class Phase { kIdle, kLocking, kReleasing, kEnded };
  struct Transaction {
    Incarnation home;
    uint64_t locks_left = 0;
    Phase phase = Phase::kIdle;
    Modes modes = {};  // that it relies on
    Order order = {};
    LockRoute route = {};
    bool home_first = false;
    uint64_t asked_home = 0;            // the order's number
    std::optional<Order> yielded = {};  // to be asked again after the release
  };

  void Note(Point point, uint64_t whose);
  void Join();
  void ChangeRoster();
  void Begin();
  void Release(std::size_t id, uint64_t from);
  // True: the transaction's order is done there.
  bool Ask(Transaction& transaction, Incarnation life);
  void ContinueLock(std::size_t id);
  void Step(std::size_t id);
  void StepProxy(Server& server, std::size_t owner, Proxy& proxy);
  // Each actor takes a step, with a chance of one in `odds`.
  void Round(uint64_t odds);
  std::vector<WaitEdge> Edges();
  bool IsDeadlockedOnOneServer(std::size_t id) const;
  void Treat(const DeadlockVictim& victim);
  void Drain();

  Random random_;
  WorldBugs bugs_;
  Coverage& coverage_;
  bool trace_;
  Roster roster_;
  std::map<Incarnation, Server> servers_;  // the live ones
  std::vector<Transaction> transactions_;
  uint64_t tables_ = 1;
  uint64_t last_number_ = 0;
  bool routes_differ_ = false;  // after a death or a yield
  bool progressed_ = false;
  std::string broken_;
};

}  // namespace pgquorum::fusion::table_lock_sim

#include "base/pure.h"
