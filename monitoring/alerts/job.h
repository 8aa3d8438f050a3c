// One attempt to deliver one notification: what the monitor worker gets, and what it answers.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "monitoring/alerts/alert.h"
#include "monitoring/alerts/channel.h"

namespace pgquorum::alerts {

inline constexpr std::size_t kMaxJobs = 16;  // under way at a time
inline constexpr std::size_t kMaxJobBytes = 4096;
inline constexpr int64_t kAttemptTimeoutMs = 10'000;
inline constexpr uint16_t kMaxRetryAfterS = 3600;  // no answer silences a channel for longer

struct Job {
  uint32_t claim = 0;
  Channel channel;
  std::string target;
  Alert alert;
  Phase phase = Phase::kFiring;
  uint32_t reminder = 0;  // its number; 0: the first notification, or the end
  int64_t started_us = 0;
  std::string cluster;
  std::string condition;  // empty if there is no such rule any more
  std::string message;
};

// Never stored or sent to a peer.
std::string Encode(const Job& job);
std::optional<Job> DecodeJob(std::string_view bytes);

struct JobResult {
  enum class Kind : uint8_t {
    kSent,
    kRejected,     // the service works, and will never take this notification
    kFailed,       // it may have arrived all the same
    kUnreachable,  // it has not left this node
  };

  Kind kind = Kind::kSent;
  std::string error = {};      // without secrets
  uint16_t retry_after_s = 0;  // the service wants no request for this long
};

}  // namespace pgquorum::alerts

#include "base/pure.h"
