// Delivers the notifications that alerts have queued: claims, retries and circuit breakers.
//
// An attempt is claimed in the alert's record and starts only when the claim is committed. Another
// node waits for kClaimLease before it tries again, so a change of sender repeats nothing unless
// the node that holds the claim is lost in between. A pause that the service asks for is in the
// record too, and holds for the whole channel.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <tuple>
#include <vector>

#include "base/random.h"
#include "monitoring/alerts/breaker.h"
#include "monitoring/alerts/catalog.h"
#include "monitoring/alerts/job.h"
#include "monitoring/alerts/timers.h"

namespace pgquorum::alerts {

class Dispatcher {
 public:
  static constexpr uint8_t kMaxAttempts = 20;
  static constexpr TimeNs kMaxBackoff = 300'000 * kMs;
  static constexpr TimeNs kClaimValidity = 3'000 * kMs;  // an older claim starts no job
  static constexpr TimeNs kClaimLease = kClaimValidity + (kAttemptTimeoutMs + 2'000) * kMs;
  static constexpr std::size_t kMaxQueued = 512;

  struct Inputs {
    const Catalog& catalog;
    bool able = false;  // the node can run jobs
    TimeNs now = 0;
    int64_t unix_us = 0;
  };
  // The committed alert, or null.
  using Find = std::function<const Alert*(uint64_t id)>;

  explicit Dispatcher(Random random) : random_(random) {}

  // Returns the jobs whose claims are committed. With `writing`, a claim may still be under way.
  std::vector<Job> Start(const Inputs& in, const Find& find, bool writing);
  void Finished(uint32_t claim, JobResult result, TimeNs now);
  // Enters the results of this node's jobs, whoever the sender is now.
  void RecordResults(Alerts& alerts) const;
  // The sender's part: holds back, drops or claims what is queued.
  void Dispatch(const Inputs& in, Alerts& alerts);

  bool busy() const;
  const Breaker* FindBreaker(const std::string& channel) const;
  uint64_t dropped() const { return dropped_; }

 private:
  struct Attempt {
    uint64_t alert = 0;
    std::size_t delivery = 0;
    Phase phase = Phase::kFiring;
    uint32_t reminder = 0;
    std::string channel;
    TimeNs claimed_at = 0;
    bool test = false;
    bool started = false;
    std::optional<JobResult> result = {};
  };
  struct ChannelState {
    Channel definition;
    Breaker breaker;
    TimeNs changed_at = 0;
    TimeNs paused_until = 0;  // by Retry-After
    TimeNs paused_at = 0;     // when the last pause was asked for
    TimeNs resumed_at = 0;    // pauses that were asked for before are over

    void Pause(TimeNs since, uint16_t seconds);
    void Resume(TimeNs now);
  };

  void FollowChannels(const Inputs& in);
  void FollowPauses(const Inputs& in, const Alerts& alerts);
  void DropOverflow(const std::vector<Alert*>& oldest_first);
  // Returns whether the delivery's current notification is queued, and has a channel.
  bool Prepare(const Inputs& in, Alert& alert, Delivery& delivery);
  void ClaimIfDue(const Inputs& in, Alert& alert, std::size_t index);

  Random random_;
  std::map<uint32_t, Attempt> attempts_;  // by claim
  std::map<std::string, ChannelState> channels_;
  Timers<uint32_t> foreign_claims_;
  Timers<uint32_t> pauses_;  // by the claim whose answer asked for it
  Timers<std::tuple<uint64_t, std::size_t, Phase, uint8_t>> retries_;
  std::set<uint64_t> dropping_;  // alerts counted in dropped_ whose write may be repeated
  uint64_t dropped_ = 0;
};

}  // namespace pgquorum::alerts

#include "base/pure.h"
