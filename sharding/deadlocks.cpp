#include "sharding/deadlocks.h"

#include <algorithm>
#include <iterator>
#include <vector>

#include "sharding/standby_bug.h"

#include "base/pure.h"

namespace pgquorum::sharding {
namespace {

bool Reaches(const std::vector<WaitEdge>& sorted, Waiter from, Waiter to) {
  std::set<Waiter> seen = {from};
  for (std::vector<Waiter> open = {from}; !open.empty();) {
    const Waiter next = open.back();
    open.pop_back();
    auto edge = std::ranges::lower_bound(sorted, next, {}, &WaitEdge::waiter);
    for (; edge != sorted.end() && edge->waiter == next; ++edge) {
      if (seen.insert(edge->holder).second) {
        open.push_back(edge->holder);
      }
    }
  }
  return seen.contains(to);
}

}  // namespace

GroupWaits BypassStandbys(const GroupWaits& waits) {
  GroupWaits reached;
  for (std::vector open(waits.begin(), waits.end()); !open.empty();) {
    const auto [waiter, holder] = open.back();
    open.pop_back();
    if (waiter < 0 || !reached.emplace(waiter, holder).second || holder > 0 ||
        PGQUORUM_STANDBY_BUG(kWaitsDropped)) {
      continue;
    }
    for (auto next = waits.lower_bound({holder, INT32_MIN});
         next != waits.end() && next->first == holder; ++next) {
      open.emplace_back(waiter, next->second);
    }
  }
  std::erase_if(reached, [](const auto& wait) { return wait.second < 0; });
  return reached;
}

std::optional<Waiter> ChooseVictim(const WaitGraph& first, const WaitGraph& second) {
  std::vector<WaitEdge> lasting;
  std::ranges::set_intersection(first, second, std::back_inserter(lasting));
  const auto victim = std::find_if(lasting.rbegin(), lasting.rend(), [&](const WaitEdge& edge) {
    // A session can wait for its own closed connection, which is about to end.
    return edge.remote && edge.holder != edge.waiter && Reaches(lasting, edge.holder, edge.waiter);
  });
  return victim == lasting.rend() ? std::nullopt : std::optional(victim->waiter);
}

}  // namespace pgquorum::sharding
