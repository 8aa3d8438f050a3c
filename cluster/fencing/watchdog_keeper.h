// When a node arms, feeds and disarms its watchdog, and what it tells the cluster about it.
//
// The device is armed before a promotion and fed only under a lease, for no longer than the node's
// record says. So it has reset a hung primary failover::WatchdogWait() after the revoke.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/status.h"
#include "cluster/failover/fence_records.h"

namespace pgquorum::fencing {

// A text result is the problem, or empty.
class WatchdogDevice {
 public:
  virtual ~WatchdogDevice() = default;

  // Does not open it: that would arm it.
  virtual std::string Probe(const std::string& path) = 0;
  // Leaves it disarmed if there is a problem.
  virtual std::string Arm(const std::string& path, uint32_t timeout_s) = 0;
  virtual std::string Feed() = 0;
  virtual void Disarm() = 0;
  // Also if an earlier worker left it so.
  virtual bool armed() const = 0;
};

struct WatchdogInputs {
  const failover::ClusterState& cluster;
  std::string path;      // pgquorum.watchdog_device
  bool current = false;  // `cluster` is not an old prefix of the log
  bool writes = false;   // the server is out of recovery, or on its way
  failover::TimeNs lease_deadline = 0;
  failover::TimeNs now = 0;
};

struct WatchdogOutput {
  std::optional<failover::PutRecord> record;
  bool demote = false;  // restart as a standby now, or the machine is reset
  failover::TimeNs wake_at = failover::kNever;
};

class WatchdogKeeper {
 public:
  WatchdogKeeper(failover::NodeId self, WatchdogDevice& device) : self_(self), device_(device) {}

  WatchdogOutput Step(const WatchdogInputs& in);

  // Arms the device. An error forbids the promotion.
  Status BeforePromotion(const WatchdogInputs& in);

 private:
  uint32_t AllowedTimeout(const failover::ClusterState& cluster) const;
  void Arm(const WatchdogInputs& in);
  void KeepAlive(const WatchdogInputs& in);
  void Disarm();
  std::optional<failover::PutRecord> NextRecord(const WatchdogInputs& in);

  failover::NodeId self_;
  WatchdogDevice& device_;
  std::string path_;         // of the last attempt to arm
  uint32_t tried_s_ = 0;     // likewise
  uint32_t timeout_s_ = 0;   // that this worker has armed it with; 0: it has not
  std::string arm_problem_;  // stands until retry_at_
  failover::TimeNs retry_at_ = 0;
  failover::TimeNs fed_at_ = 0;
  failover::TimeNs promoting_until_ = 0;
  failover::TimeNs propose_at_ = 0;
};

}  // namespace pgquorum::fencing

#include "base/pure.h"
