// When this member logs in to which other, and what it reports of that.
//
// A login costs its server a process and a TLS handshake. So in calm times one member watches the
// primary and everything else is rare; a first failure makes all others try at once.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "cluster/failover/coordinator.h"

namespace pgquorum::failover {

inline constexpr TimeNs kWatchInterval = 2000 * kMs;
inline constexpr TimeNs kCalmLoginInterval = 30'000 * kMs;

// How long a TCP connection may take, and the pause between attempts while something is in doubt.
TimeNs LoginCheckTime(const Settings& settings);

struct LoginOrder {
  NodeId node;
  // Also as a standby, if the login as a client succeeds. That shows in pg_stat_replication, and is
  // needless while a stream proves it.
  bool thorough = false;
};

class LoginProber {
 public:
  explicit LoginProber(NodeId self) : self_(self) {}

  // The attempts to begin now, at most one for a node until Finish(). Reads nothing of `in.raft`.
  // Call it at least at each heartbeat.
  std::vector<LoginOrder> Step(const CoordinatorInputs& in);
  void Finish(NodeId node, LoginOutcome outcome, std::string error);

  // When Step() repeats an attempt that has failed or proves something; a heartbeat would be late.
  TimeNs due() const { return due_; }

  // For Logins::last.
  std::map<NodeId, Login> Last() const;

 private:
  struct Target {
    BootId boot;  // zero: it is not tried now
    std::optional<Login> last;
    std::set<NodeId> complainers;  // other members whose last attempt failed
    bool running = false;
    bool obsolete = false;  // the running attempt was for another start
    bool due = false;       // at once
    bool wants_proof = false;
    bool proves = false;  // the running attempt began when a proof was wanted
    TimeNs began_at = 0;
    int64_t failures = 0;  // in a row
    uint32_t proofs = 0;   // attempts since a proof is wanted
  };

  void NoteTimes(const CoordinatorInputs& in);
  bool WantsProofOf(const CoordinatorInputs& in, NodeId node) const;
  bool LacksStreamFrom(const CoordinatorInputs& in, NodeId node) const;
  void Update(const CoordinatorInputs& in, NodeId node, Target& target) const;
  TimeNs Interval(const CoordinatorInputs& in, NodeId node, const Target& target) const;

  NodeId self_;
  std::map<NodeId, Target> targets_;
  int64_t failure_limit_ = 1;
  TimeNs due_ = kNever;
  Timeline appointment_;
  TimeNs appointed_at_ = 0;
  TimeNs quiet_until_ = 0;  // a change of the primary has better uses for the processor
  TimeNs streamed_at_ = 0;  // when this node last had the stream that it wants
};

}  // namespace pgquorum::failover

#include "base/pure.h"
