#include "sharding/deadlocks.h"

#include <algorithm>
#include <iterator>
#include <vector>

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
