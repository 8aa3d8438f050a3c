// The states of alerts. An alert is pending while its condition holds, fires once that has lasted
// for the rule's pending_for, and is resolved once the condition has been false for resolve_after.
// An unknown value ends a pending alert and leaves a firing one as it is. A firing alert is
// announced again to each target whose last notification ended repeat_interval ago.
#pragma once

#include <cstddef>
#include <cstdint>
#include <set>
#include <string>
#include <tuple>

#include "base/random.h"
#include "monitoring/alerts/catalog.h"
#include "monitoring/alerts/subjects.h"
#include "monitoring/alerts/timers.h"

namespace pgquorum::alerts {

class Lifecycle {
 public:
  static constexpr std::size_t kMaxActive = 256;

  struct Inputs {
    const Catalog& catalog;
    const Observation& observation;
    const std::set<AlertKey>& firing_elsewhere;
    bool may_raise = false;
    bool without_quorum = false;
    const std::string& observer;
    TimeNs now = 0;
    int64_t unix_us = 0;
  };

  explicit Lifecycle(Random random) : random_(random) {}

  // Every alert begins as pending and fires in a later call, when its record is committed. Two
  // nodes that both take themselves for the sender therefore see each other's alert in time.
  void Step(const Inputs& in, Alerts& alerts);
  // Keeps the timers of pending alerts and of reminders running on a node that may become the
  // sender.
  void Follow(const Alerts& alerts, TimeNs now);

  // Conditions that hold and have no alert, because kMaxActive are active.
  std::size_t overflow() const { return overflow_; }

 private:
  // Returns false if the alert is to be removed.
  bool StepPending(const Inputs& in, Alert& alert);
  void StepFiring(const Inputs& in, Alert& alert);
  // Negative while the notification is under way or held back.
  TimeNs SinceNotified(const Alert& alert, std::size_t delivery, TimeNs now);
  void Raise(const Inputs& in, const std::set<AlertKey>& taken, Alerts& alerts);

  Random random_;
  Timers<uint64_t> pending_;
  Timers<uint64_t> recovering_;
  Timers<std::tuple<uint64_t, std::size_t, uint32_t>> notified_;  // alert, delivery, reminder
  std::size_t overflow_ = 0;
};

}  // namespace pgquorum::alerts

#include "base/pure.h"
