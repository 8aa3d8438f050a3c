// One alert from the moment that its condition holds until it leaves the history, together with
// the progress of its notifications. It is one record, so a change of state and the duty to report
// it are committed together.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "monitoring/alerts/rule.h"

namespace pgquorum::alerts {

inline constexpr std::size_t kMaxSubjectBytes = 32;
inline constexpr std::size_t kMaxValueBytes = 200;
inline constexpr std::size_t kMaxErrorBytes = 140;

// kNotice: a message that belongs to no rule and has no end. kTest: the same, tried only once.
enum class State : uint8_t { kPending, kFiring, kResolved, kNotice, kTest };
const char* ToString(State state);

// Which of an alert's two notifications.
enum class Phase : uint8_t { kFiring, kResolved };

enum class Stage : uint8_t {
  kNone,  // not due
  kQueued,
  kSending,
  kSent,
  kFailed,     // rejected, or out of attempts
  kDropped,    // the queue was full, or the alert ended before its reminder left
  kSilenced,   // sent if the silence ends while the alert fires
  kNoChannel,  // sent if a channel appears while the alert fires
};
const char* ToString(Stage stage);

struct Progress {
  Stage stage = Stage::kNone;
  uint8_t attempts = 0;
  bool reached = false;  // an attempt arrived, or may have

  bool open() const { return stage == Stage::kQueued || stage == Stage::kSending; }
  bool operator==(const Progress&) const = default;
};

struct Delivery {
  std::string target;
  std::array<Progress, 2> phases = {};
  uint32_t claim = 0;  // names the attempt that is in kSending
  // How often the firing notification has been queued anew; its Progress is that of the last.
  uint32_t reminder = 0;
  uint16_t retry_after_s = 0;  // the pause that the service asked for in its answer to `claim`

  Progress& operator[](Phase phase) { return phases.at(static_cast<std::size_t>(phase)); }
  const Progress& operator[](Phase phase) const {
    return phases.at(static_cast<std::size_t>(phase));
  }
  // The end is reported only after the beginning.
  Phase Current() const;
  // The notification that is open, if any, only repeats what the target has been told.
  bool OnlyReminds() const;
  bool operator==(const Delivery&) const = default;
};

// A rule's name and the name of an instance in its scope.
using AlertKey = std::pair<std::string, std::string>;

struct Alert {
  uint64_t id = 0;  // random
  std::string rule;
  std::string subject;
  Severity severity = Severity::kWarning;
  State state = State::kPending;
  int64_t began_us = 0;
  int64_t fired_us = 0;
  int64_t resolved_us = 0;
  std::string value;     // when it fired; a notice's message
  std::string observer;  // the node that raised it
  bool without_quorum = false;
  std::vector<Delivery> deliveries;
  std::string error;  // of the last attempt that failed

  AlertKey Key() const { return {rule, subject}; }
  bool active() const { return state == State::kPending || state == State::kFiring; }
  int64_t ChangedUs() const;
  std::size_t OpenNotifications() const;
  // Queues the notification of `phase` for every target.
  void Announce(Phase phase);
  bool operator==(const Alert&) const = default;
};

using Alerts = std::map<uint64_t, Alert>;  // by id

// Sixteen hexadecimal digits.
std::string IdText(uint64_t id);

std::string Encode(const Alert& alert);
std::optional<Alert> DecodeAlert(std::string_view bytes);

// A file's content, with a checksum.
std::string Encode(const Alerts& alerts);
std::optional<Alerts> DecodeAlerts(std::string_view bytes);

}  // namespace pgquorum::alerts

#include "base/pure.h"
