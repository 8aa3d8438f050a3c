#include "router/locality.h"

#include <algorithm>
#include <cmath>
#include <utility>

#include "base/pure.h"

namespace pgquorum::router {
namespace {

constexpr double kDecayTicks = 128;
constexpr double kWhole = 1000;  // the sum of the new shares

// Chance alone must not send single requests to backends whose caches are cold.
double Tolerance(double fair) {
  return std::max(fair / 10, 2 * std::sqrt(fair));
}

}  // namespace

void OfferedLoad::Sample(std::optional<uint64_t> total) {
  const uint64_t earlier = std::exchange(total_, total.value_or(0));
  const uint64_t added = earlier != 0 && total_ > earlier ? total_ - earlier : 0;
  requests_ += static_cast<uint32_t>(added) - requests_ / kDecayTicks;
}

bool PreferOwnNode(uint64_t own, std::span<NodeShare> nodes) {
  int64_t shares = 0;
  int64_t offered = 0;
  for (const NodeShare& node : nodes) {
    shares += node.share;
    offered += node.offered;
  }
  const auto self = std::ranges::find(nodes, own, &NodeShare::node);
  if (self == nodes.end() || self->offered == offered) {
    return false;
  }
  const double per_share = static_cast<double>(offered) / static_cast<double>(shares);
  const auto room = [per_share](const NodeShare& node) {
    return per_share * static_cast<double>(node.share) - static_cast<double>(node.offered);
  };
  double all_room = 0;
  for (const NodeShare& node : nodes) {
    all_room += std::max(room(node), 0.0);
  }
  const double surplus = -room(*self);
  const double passed = surplus > Tolerance(per_share * static_cast<double>(self->share))
                            ? kWhole * surplus / static_cast<double>(self->offered)
                            : 0;
  for (NodeShare& node : nodes) {
    node.share = room(node) > 0 ? std::llround(passed * room(node) / all_room) : 0;
  }
  self->share = std::llround(kWhole - passed);
  return true;
}

}  // namespace pgquorum::router
