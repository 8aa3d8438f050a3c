// What an apply worker does after a transaction has failed, so that no row stops its stream.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace pgquorum::replication {

enum class ApplyMode : uint8_t {
  kWhole,
  kRowByRow,     // a row that fails for its contents becomes a dead letter
  kLastAttempt,  // a row that fails for any reason does
};

struct ApplyFailure {
  uint64_t transaction = 0;  // its commit LSN at the sending site
  std::string_view sqlstate;
  std::string_view message;
  bool caused_by_row = false;  // repeating it is of no use
};

class ApplyRetries {
 public:
  // Any other error may pass, and gets both this many attempts and this much time.
  static constexpr int kAttempts = 5;
  static constexpr int64_t kTimeoutMs = 10'000;
  // An error that has used them up gets none for so long: each transaction that meets it would hold
  // up the stream again.
  static constexpr int64_t kRememberMs = 60'000;

  // Returns whether the mode has changed, so that the next attempt needs no pause.
  bool NoteFailure(const ApplyFailure& failure, int64_t now_ms);

  ApplyMode ModeOf(uint64_t transaction) const {
    return transaction == transaction_ ? mode_ : ApplyMode::kWhole;
  }

 private:
  uint64_t transaction_ = 0;
  ApplyMode mode_ = ApplyMode::kWhole;
  int64_t failures_ = 0;
  int64_t first_failure_ms_ = 0;
  std::string lasting_error_;
  int64_t lasting_until_ms_ = INT64_MIN;
};

}  // namespace pgquorum::replication

#include "base/pure.h"
