// Routes each request to a pool, and keeps all pools within what the servers can take.
#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <tuple>
#include <vector>

#include "router/cluster_view.h"
#include "router/pool.h"
#include "router/read_horizon.h"

namespace pgquorum::router {

// Borrowers are called back only from Dispatch() and Tick().
class Pools {
 public:
  Pools(Platform& platform, ClusterView& view) : platform_(platform), view_(view) {}

  // A backend that is free now, or null: then the borrower waits.
  Backend* Request(Borrower& borrower, Wish wish);
  void Withdraw(const Borrower& borrower);
  void Release(Backend& backend);
  void Discard(Backend& backend) { PoolOf(backend).Close(backend); }
  void Abandon(Backend& backend) { PoolOf(backend).Abandon(backend); }
  // Those that it was the last to use, and that the servers show as its own.
  void CloseIdleOf(uint32_t client);
  // Other clients may wait for it.
  bool IsWanted(const Backend& backend) const;
  // A pinned backend does not count toward the pool's size.
  void SetPinned(Backend& backend, bool pinned) { PoolOf(backend).SetPinned(backend, pinned); }
  // A switchover waits for the node's backends.
  bool IsPaused(uint64_t node) const;

  // Closes backends that must not be used any more, and routes their waiters anew.
  void FollowView();
  // At the end of each turn of the event loop.
  void Dispatch();
  void Tick();

  // Tells the primary which tables this router's clients follow, and learns those of the others.
  void ShareFollowedTables(const std::vector<uint32_t>& tables);

  Demand DemandOn(uint64_t node);
  void Count(Counters& counters) const;
  Rows PoolRows() const;

 private:
  using Key = std::tuple<const Identity*, uint64_t, Purpose>;

  Pool* Route(const Wish& wish);
  void ShareOfferedLoad();
  Pool& PoolFor(const Wish& wish, uint64_t node, Purpose purpose);
  Pool& PoolOf(const Backend& backend) const;
  bool Admits(const ControlLink* link, Purpose purpose) const;
  bool IsAbandoned(const ControlLink* link, Purpose purpose) const;
  Allowance AllowanceOn(uint64_t node) const;
  bool HasRoom(uint64_t node) { return nodes_[node].backends < AllowanceOn(node).limit; }
  // Of its unpinned backends beyond router_pool_size; negative below that.
  int64_t Excess(const Pool& pool) const;
  void Shed(Pool& pool);
  bool MakeRoom(uint64_t node);
  void Serve(Pool& pool);
  void Grow(Pool& pool);
  void Expire(std::list<Waiter>& queue, const std::string& cause);

  Platform& platform_;
  ClusterView& view_;
  Balancer balancer_;
  ReadHorizon horizon_{platform_, view_};
  std::vector<Candidate> candidates_;
  std::map<uint64_t, NodeUse> nodes_;
  std::map<Key, std::unique_ptr<Pool>> pools_;
  std::list<Waiter> unrouted_;
  uint64_t spread_requests_ = 0;  // since the last tick
  uint64_t queue_timeouts_ = 0;
  bool waiting_ = false;  // a queue may be not empty
  bool reroute_ = false;
};

}  // namespace pgquorum::router

#include "base/pure.h"
