#include "multimaster/conflict/apply_retries.h"

#include <algorithm>

#include "multimaster/bug.h"

#include "base/pure.h"

namespace pgquorum::replication {

bool ApplyRetries::NoteFailure(const ApplyFailure& failure, int64_t now_ms) {
  if (failure.transaction != transaction_) {
    transaction_ = failure.transaction;
    mode_ = ApplyMode::kWhole;
    failures_ = 0;
    first_failure_ms_ = now_ms;
  }
  ++failures_;
  const ApplyMode before = mode_;
  if (failure.caused_by_row) {
    mode_ = std::max(mode_, ApplyMode::kRowByRow);
  }
  const bool lasts = (failures_ >= kAttempts && now_ms - first_failure_ms_ >= kTimeoutMs) ||
                     (now_ms < lasting_until_ms_ && failure.message == lasting_error_);
  const bool disk_is_full = failure.sqlstate == "53100";  // dead letters would fill it further
  if (lasts && !disk_is_full && !PGQUORUM_REPLICATION_BUG(kRetriedForever)) {
    mode_ = ApplyMode::kLastAttempt;
    lasting_error_ = failure.message;
    lasting_until_ms_ = now_ms + kRememberMs;
  }
  return mode_ != before;
}

}  // namespace pgquorum::replication
