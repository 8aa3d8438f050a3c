// Which node raises alerts and sends their notifications (docs/design/0042-alerts.md).
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/random.h"
#include "monitoring/alerts/catalog.h"
#include "monitoring/alerts/timers.h"

namespace pgquorum::alerts {

inline constexpr char kGossipTopic[] = "alerts";

// What every node gossips while alerts are in use.
struct Beacon {
  static constexpr std::size_t kMaxBytes = 1024;

  // An active alert that the node has raised without a quorum and not handed over yet.
  struct Held {
    AlertKey key;
    bool firing = false;
    int64_t since_us = 0;
    bool operator==(const Held&) const = default;
  };

  bool has_leader = false;
  bool ready = false;          // it has been up long enough to judge the others
  bool able = false;           // its monitor worker runs, or no channel needs one
  uint32_t spell = 0;          // changes whenever it may have been without a quorum
  uint32_t open_breakers = 0;  // a bit for each channel, in the order of their names
  std::vector<Held> held = {};

  bool operator==(const Beacon&) const = default;
};

// Leaves out the held alerts that do not fit.
std::string Encode(const Beacon& beacon);
std::optional<Beacon> DecodeBeacon(std::string_view bytes);

using Beacons = std::map<NodeId, Beacon>;  // of the nodes that answer

// The sender of a cluster with a quorum changes only when it must. Returns whom `leader` would
// put in the place of `current`, which is `current` itself if that is fit or nobody is better.
NodeId PreferredSender(NodeId current, NodeId leader, const Beacons& nodes);

// The sender among nodes that see each other and have no quorum.
NodeId SenderWithoutQuorum(const Beacons& nodes);

// Tells the loss of the quorum from an election, from the node's own start, and from a pause of
// its own process.
class QuorumWatch {
 public:
  static constexpr TimeNs kStartGrace = 10'000 * kMs;
  static constexpr TimeNs kMinorityTime = 500 * kMs;
  static constexpr TimeNs kLeaderlessTime = 5'000 * kMs;
  static constexpr TimeNs kSettleTime = 1'000 * kMs;
  static constexpr TimeNs kPause = 2'000 * kMs;

  explicit QuorumWatch(Random random) : random_(random) {}

  // `peers` is without this node.
  void Step(TimeNs now, bool has_leader, bool hears_majority, const Beacons& peers);

  bool lost() const { return lost_; }
  bool ready() const { return ready_; }
  // The reports of the other nodes have had time to arrive since the start, the last pause, and
  // the return of the quorum.
  bool settled() const { return settled_; }
  uint32_t spell() const { return spell_; }

 private:
  void BeginSpell() { spell_ = static_cast<uint32_t>(random_.Next()); }

  Random random_;
  std::optional<TimeNs> stepped_at_;
  TimeNs settled_at_ = 0;
  Timer up_;
  Timer in_minority_;
  Timer all_without_leader_;
  bool lost_ = false;
  bool ready_ = false;
  bool settled_ = false;
  uint32_t spell_ = 0;
};

}  // namespace pgquorum::alerts

#include "base/pure.h"
