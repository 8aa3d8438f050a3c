#include "router/pools.h"

#include <algorithm>
#include <array>
#include <utility>

#include "router/budget.h"
#include "router/bug.h"

#include "base/pure.h"

namespace pgquorum::router {
namespace {

// An idle backend stays this long although others need its place.
constexpr int64_t kContendedIdleMs = 100;

// Waiting does not help.
bool IsPermanent(const Status& error) {
  const std::string& sqlstate = error.sqlstate();
  return !error.ok() && !sqlstate.starts_with("08") && !sqlstate.starts_with("53") &&
         !sqlstate.starts_with("57");
}

// A login has just failed, and no backend is going to come free.
bool Refuses(const Pool& pool) {
  return pool.backs_off() && pool.size() == pool.pinned();
}

std::list<Waiter>::iterator FirstPreparer(std::list<Waiter>& waiters) {
  return std::ranges::find_if(waiters,
                              [](const Waiter& waiter) { return waiter.borrower->OnlyPrepares(); });
}

const char* NameOf(Purpose purpose) {
  constexpr std::array kNames = {"write", "split", "read", "instance"};
  return kNames.at(static_cast<std::size_t>(purpose));
}

}  // namespace

bool Pools::Admits(const ControlLink* link, Purpose purpose) const {
  if (link == nullptr || !link->status() ||
      (link->status()->paused && !PGQUORUM_ROUTER_BUG(kPauseIgnored)) ||
      !link->status()->admits_clients) {
    return false;
  }
  // A primary that is only slow keeps its clients until the cluster replaces it.
  return link == view_.primary() || (purpose != Purpose::kReadWrite && link->status()->standby &&
                                     link->responsive() && !link->node().out_of_service &&
                                     (purpose != Purpose::kInstance || link->status()->instance));
}

// Its backends may never answer.
bool Pools::IsAbandoned(const ControlLink* link, Purpose purpose) const {
  if (link == nullptr || link == view_.primary()) {
    return link == nullptr;
  }
  if (purpose == Purpose::kReadWrite) {
    // A switchover's old primary may still owe its caller the answer.
    return view_.primary() != nullptr && !(link->responsive() && link->status()->paused);
  }
  return link->node().failed && !link->responsive();
}

bool Pools::IsPaused(uint64_t node) const {
  const ControlLink* link = view_.Find(node);
  return link != nullptr && link->status() && link->status()->paused;
}

Pool& Pools::PoolFor(const Wish& wish, uint64_t node, Purpose purpose) {
  std::unique_ptr<Pool>& pool = pools_[{wish.identity.get(), node, purpose}];
  if (pool == nullptr) {
    pool = std::make_unique<Pool>(platform_, wish.identity, node, purpose, nodes_[node]);
  }
  return *pool;
}

Pool& Pools::PoolOf(const Backend& backend) const {
  return *pools_.at({&backend.identity(), backend.node().id, backend.purpose()});
}

Pool* Pools::Route(const Wish& wish) {
  if (wish.node != 0 && Admits(view_.Find(wish.node), wish.purpose)) {
    if (Pool& pool = PoolFor(wish, wish.node, wish.purpose); !Refuses(pool)) {
      return &pool;
    }
  }
  if (wish.purpose != Purpose::kReadWrite && !wish.primary_only) {
    if (IsReader(wish.purpose) && !horizon_.Request()) {
      return nullptr;
    }
    candidates_.clear();
    for (const auto& [id, link] : view_.links()) {
      const auto pool = pools_.find({wish.identity.get(), id, wish.purpose});
      const bool refuses = pool != pools_.end() && Refuses(*pool->second);
      if (Admits(link.get(), wish.purpose) && !refuses &&
          (!IsReader(wish.purpose) || horizon_.Covers(id))) {
        candidates_.push_back(
            {&link->node(), link.get() == view_.primary(), link->status()->position,
             nodes_[id].lent, link->node().region != view_.own().node().region, view_.Lags(*link),
             view_.KeepsUp(*link), link.get() == &view_.own(), nodes_[id].offered.requests()});
      }
    }
    if (const DataNode* node = balancer_.Choose(view_.topology(), candidates_, wish.read)) {
      spread_requests_ += wish.read.with_primary ? 1 : 0;
      const bool writer =
          wish.purpose == Purpose::kInstance && view_.Find(node->id) == view_.primary();
      return &PoolFor(wish, node->id, writer ? Purpose::kReadWrite : wish.purpose);
    }
  }
  const Purpose purpose = wish.purpose == Purpose::kReadOnly ? wish.purpose : Purpose::kReadWrite;
  return Admits(view_.primary(), purpose) ? &PoolFor(wish, view_.primary()->node().id, purpose)
                                          : nullptr;
}

Backend* Pools::Request(Borrower& borrower, Wish wish) {
  Pool* pool = Route(wish);
  if (pool != nullptr && pool->waiters().empty()) {
    if (Backend* backend = pool->Lend(wish.client)) {
      return backend;
    }
  }
  (pool == nullptr ? unrouted_ : pool->waiters()).push_back({&borrower, std::move(wish)});
  waiting_ = true;
  return nullptr;
}

void Pools::Withdraw(const Borrower& borrower) {
  const auto is_its = [&borrower](const Waiter& waiter) { return waiter.borrower == &borrower; };
  unrouted_.remove_if(is_its);
  for (const auto& [key, pool] : pools_) {
    pool->waiters().remove_if(is_its);
  }
}

void Pools::CloseIdleOf(uint32_t client) {
  for (const auto& [key, pool] : pools_) {
    pool->CloseIdleOf(client);
  }
}

Allowance Pools::AllowanceOn(uint64_t node) const {
  const ControlLink* link = view_.Find(node);
  if (link == nullptr || !link->status()) {
    return {};
  }
  if (const auto& allowance = link->status()->allowance) {
    return *allowance;
  }
  // On a server of release 0.2.0, each node's router has the same share, with its control
  // connection.
  const auto routers = std::max(1U, static_cast<uint32_t>(view_.topology().nodes.size()));
  return {std::max(RoutedSlots(link->status()->connection_slots) / routers, 2U) - 1};
}

int64_t Pools::Excess(const Pool& pool) const {
  return static_cast<int64_t>(pool.size() - pool.pinned()) - view_.topology().pool_size;
}

bool Pools::IsWanted(const Backend& backend) const {
  return waiting_ || AllowanceOn(backend.node().id).contended;
}

void Pools::ShareFollowedTables(const std::vector<uint32_t>& tables) {
  ControlLink* primary = view_.primary();
  if (view_.topology().routing == Routing::kAllInstances && primary != nullptr &&
      primary->serves_sessions() && primary->responsive() &&
      primary->status().value_or(NodeStatus()).instance) {
    primary->Ask(ControlBody(Topic::kFollowed, tables),
                 [this](std::optional<std::string_view> all) {
                   if (auto decoded = Decode<std::vector<uint32_t>>(all.value_or(""))) {
                     balancer_.SetFollowedTables(std::move(*decoded));
                   }
                 });
  }
}

// Its own count comes back by the same way as the others', and so is as old.
void Pools::ShareOfferedLoad() {
  const uint64_t count = std::exchange(spread_requests_, 0);
  for (const auto& [id, link] : view_.links()) {
    OfferedLoad& offered = nodes_[id].offered;
    offered.Sample(link->status().value_or(NodeStatus()).spread_requests);
    if (count != 0 && link.get() == &view_.own() && offered.is_counted() && !link->congested()) {
      link->Tell(Topic::kSpread, count);
    }
  }
}

Demand Pools::DemandOn(uint64_t node) {
  Demand demand;
  for (const auto& [key, pool] : pools_) {
    if (pool->node() == node && pool->waiters().size() > pool->connecting() && Excess(*pool) < 0) {
      demand.waits = demand.waits || !HasRoom(node);
      if (pool->size() == pool->pinned() && pool->login_error().sqlstate() == "53300") {
        demand.refused_role = pool->identity().role_oid;
      }
    }
  }
  return demand;
}

void Pools::Shed(Pool& pool) {
  const Allowance allowance = AllowanceOn(pool.node());
  while ((nodes_[pool.node()].backends > allowance.limit || Excess(pool) > 0) && pool.CloseIdle()) {
  }
  while (allowance.contended && pool.CloseIdle(platform_.NowMs() - kContendedIdleMs)) {
  }
}

bool Pools::MakeRoom(uint64_t node) {
  return std::any_of(pools_.begin(), pools_.end(), [node](const auto& entry) {
    const Pool& pool = *entry.second;
    return pool.node() == node && pool.waiters().empty() && entry.second->CloseIdle();
  });
}

void Pools::Release(Backend& backend) {
  Pool& pool = PoolOf(backend);
  pool.Release(backend);
  if (!Admits(view_.Find(pool.node()), pool.purpose())) {
    return pool.CloseUnused();
  }
  const Allowance allowance = AllowanceOn(pool.node());
  if (Excess(pool) > 0 || nodes_[pool.node()].backends > allowance.limit) {
    return pool.Close(backend);
  }
  if (allowance.refused_role != 0 && allowance.refused_role == pool.identity().role_oid &&
      !pool.backs_off()) {
    return pool.Yield(backend);
  }
  if (pool.waiters().empty() || HasRoom(pool.node())) {
    return;
  }
  // A pool that is always busy must not keep the whole share of the node.
  for (const auto& [key, other] : pools_) {
    if (other->node() == pool.node() && !other->waiters().empty() && !other->backs_off() &&
        (other->size() == 0 || other->size() + 1 < pool.size())) {
      pool.Close(backend);
      return Grow(*other);
    }
  }
}

// A program may wait for one connection's Parse before it ends the others' transactions. So a full
// pool that stands still gets one more backend, for such requests alone.
void Pools::Grow(Pool& pool) {
  const ControlLink* link = view_.Find(pool.node());
  const auto may_grow = [&] {
    return Excess(pool) < 0 || (Excess(pool) == 0 && pool.connecting() == 0 && pool.stalled() &&
                                FirstPreparer(pool.waiters()) != pool.waiters().end());
  };
  while (may_grow() && Admits(link, pool.purpose()) && !pool.backs_off() &&
         pool.connecting() < pool.waiters().size() &&
         (HasRoom(pool.node()) || MakeRoom(pool.node()))) {
    pool.Open(link->node(), link->status()->boot_id, view_.own().node().id);
  }
}

void Pools::Serve(Pool& pool) {
  std::list<Waiter>& waiters = pool.waiters();
  while (!waiters.empty() && pool.idle() != 0) {
    const auto next = Excess(pool) > 0 ? FirstPreparer(waiters) : waiters.begin();
    if (next == waiters.end()) {
      pool.CloseIdle();
      continue;
    }
    const Waiter waiter = std::move(*next);
    waiters.erase(next);
    waiter.borrower->OnGranted(*pool.Lend(waiter.wish.client));
  }
  if (!waiters.empty() && Refuses(pool)) {
    const bool last_resort =
        view_.Find(pool.node()) == view_.primary() && !Redirects(pool.purpose());
    if (!last_resort) {
      unrouted_.splice(unrouted_.end(), waiters);
      reroute_ = true;
    }
    while (!waiters.empty() && IsPermanent(pool.login_error())) {
      Borrower* borrower = waiters.front().borrower;
      waiters.pop_front();
      borrower->OnRefused(pool.login_error());
    }
  }
  Grow(pool);
}

void Pools::Dispatch() {
  if (!std::exchange(waiting_, false)) {
    return;
  }
  do {
    if (std::exchange(reroute_, false)) {
      for (auto waiter = unrouted_.begin(); waiter != unrouted_.end();) {
        const auto moved = waiter++;
        if (Pool* pool = Route(moved->wish)) {
          pool->waiters().splice(pool->waiters().end(), unrouted_, moved);
        }
      }
    }
    for (const auto& [key, pool] : pools_) {
      if (!pool->waiters().empty()) {
        Serve(*pool);
      }
      waiting_ = waiting_ || !pool->waiters().empty();
    }
  } while (reroute_);
  waiting_ = waiting_ || !unrouted_.empty();
}

void Pools::FollowView() {
  for (const auto& [id, link] : view_.links()) {
    if (link->status() &&
        std::exchange(nodes_[id].vacate, link->status()->vacate) != link->status()->vacate) {
      while (MakeRoom(id)) {
      }
    }
  }
  for (const auto& [key, pool] : pools_) {
    const ControlLink* link = view_.Find(pool->node());
    if (!Admits(link, pool->purpose())) {
      pool->CloseUnused();
      unrouted_.splice(unrouted_.end(), pool->waiters());
    }
    if (link != nullptr && link->status()) {
      pool->CutOtherBoots(link->status()->boot_id);
    }
    if (IsAbandoned(link, pool->purpose())) {
      pool->CutLent(Status::Error("08006", "the cluster has given the node up"));
    }
  }
  reroute_ = true;
}

void Pools::Expire(std::list<Waiter>& queue, const std::string& cause) {
  const int64_t oldest_ms = platform_.NowMs() - view_.topology().queue_timeout_ms;
  std::vector<Borrower*> expired;
  queue.remove_if([&](const Waiter& waiter) {
    if (waiter.wish.since_ms < oldest_ms) {
      expired.push_back(waiter.borrower);
    }
    return waiter.wish.since_ms < oldest_ms;
  });
  for (Borrower* borrower : expired) {
    ++queue_timeouts_;
    borrower->OnRefused(
        Status::Error("53300", "timed out waiting for a server connection")
            .WithDetail(cause)
            .WithHint("See system.router_pools, router_pool_size and router_queue_timeout."));
  }
}

void Pools::Tick() {
  ShareOfferedLoad();
  horizon_.Tick([this](uint64_t node) {
    return std::ranges::any_of(pools_, [node](const auto& entry) {
      const Pool& pool = *entry.second;
      return pool.node() == node && IsReader(pool.purpose()) && pool.size() != pool.idle();
    });
  });
  Expire(unrouted_, "The cluster has no primary that admits clients.");
  for (const auto& [key, pool] : pools_) {
    pool->Tick();
    if (pool->waiters().empty()) {
      Shed(*pool);
    } else {
      Expire(pool->waiters(), pool->login_error().ok()
                                  ? "All connections of the pool are in use."
                                  : "The last login failed: " + pool->login_error().message());
    }
  }
  std::erase_if(pools_, [](const auto& entry) {
    const Pool& pool = *entry.second;
    return pool.size() == 0 && pool.waiters().empty() && !pool.backs_off();
  });
}

void Pools::Count(Counters& counters) const {
  counters.queue_timeouts = queue_timeouts_;
  counters.waiting = unrouted_.size();
  for (const auto& [key, pool] : pools_) {
    counters.waiting += pool->waiters().size();
    counters.pinned += pool->pinned();
  }
  for (const DataNode& node : view_.topology().nodes) {
    const NodeUse use = nodes_.contains(node.id) ? nodes_.at(node.id) : NodeUse();
    counters.nodes.push_back(
        {node.name, use.backends, use.write_transactions, use.read_transactions});
  }
}

Rows Pools::PoolRows() const {
  Rows rows;
  for (const auto& [key, pool] : pools_) {
    const ControlLink* link = view_.Find(pool->node());
    rows.push_back({link == nullptr ? "" : link->node().name, pool->identity().database,
                    pool->identity().user, NameOf(pool->purpose()), std::to_string(pool->size()),
                    std::to_string(pool->idle()), std::to_string(pool->pinned()),
                    std::to_string(pool->waiters().size()), pool->login_error().message()});
  }
  return rows;
}

}  // namespace pgquorum::router
