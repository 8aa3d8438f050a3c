#include "monitoring/alerts/sender.h"

#include <algorithm>

#include "base/bytes.h"

#include "base/pure.h"

namespace pgquorum::alerts {
namespace {

constexpr uint8_t kBeaconFormat = 1;

}  // namespace

std::string Encode(const Beacon& beacon) {
  ByteWriter out;
  out.U8(kBeaconFormat);
  out.Bool(beacon.has_leader);
  out.Bool(beacon.ready);
  out.Bool(beacon.able);
  out.U32(beacon.spell);
  out.U32(beacon.open_breakers);
  for (const Beacon::Held& held : beacon.held) {
    ByteWriter entry;
    entry.Bytes(held.key.first);
    entry.Bytes(held.key.second);
    entry.Bool(held.firing);
    entry.I64(held.since_us);
    if (out.size() + entry.size() <= Beacon::kMaxBytes) {
      out.Raw(entry.data());
    }
  }
  return std::move(out).Take();
}

std::optional<Beacon> DecodeBeacon(std::string_view bytes) {
  ByteReader in(bytes);
  const uint8_t format = in.U8();
  Beacon beacon{in.Bool(), in.Bool(), in.Bool(), in.U32(), in.U32()};
  while (in.remaining() > 0) {
    Beacon::Held& held = beacon.held.emplace_back();
    held.key.first = in.Bytes(kMaxNameBytes);
    held.key.second = in.Bytes(kMaxSubjectBytes);
    held.firing = in.Bool();
    held.since_us = in.I64();
  }
  return format == kBeaconFormat && in.ok() ? std::optional(std::move(beacon)) : std::nullopt;
}

NodeId PreferredSender(NodeId current, NodeId leader, const Beacons& nodes) {
  const auto fitness = [&nodes](NodeId node) {
    const auto found = nodes.find(node);
    if (found == nodes.end() || !found->second.has_leader) {
      return 0;
    }
    return found->second.able ? 2 : 1;
  };
  NodeId best = fitness(leader) > fitness(current) ? leader : current;
  for (const auto& [node, beacon] : nodes) {
    best = fitness(node) > fitness(best) ? node : best;
  }
  return best;
}

NodeId SenderWithoutQuorum(const Beacons& nodes) {
  NodeId fallback;
  for (const auto& [node, beacon] : nodes) {
    if (beacon.ready && beacon.able) {
      return node;
    }
    fallback = beacon.ready && !fallback ? node : fallback;
  }
  return fallback;
}

void QuorumWatch::Step(TimeNs now, bool has_leader, bool hears_majority, const Beacons& peers) {
  const bool paused = !stepped_at_ || now - *stepped_at_ > kPause;
  stepped_at_ = now;
  const bool anyone_has_leader =
      has_leader || std::any_of(peers.begin(), peers.end(),
                                [](const auto& peer) { return peer.second.has_leader; });
  const bool was_ready = ready_;
  ready_ = up_.Elapsed(true, now) >= kStartGrace || ready_ || has_leader;
  const bool minority = in_minority_.Elapsed(!hears_majority && !paused, now) >= kMinorityTime;
  const bool leaderless =
      all_without_leader_.Elapsed(!anyone_has_leader && !paused, now) >= kLeaderlessTime;
  const bool was_lost = lost_;
  lost_ = ready_ && !anyone_has_leader && (lost_ || minority || leaderless);
  if (paused || (lost_ && !was_lost)) {
    BeginSpell();
  }
  if (paused || (was_lost && !lost_) || (has_leader && !was_ready)) {
    settled_at_ = now + kSettleTime;
  }
  settled_ = now >= settled_at_;
}

}  // namespace pgquorum::alerts
