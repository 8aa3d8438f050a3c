#include "sharding/barrier.h"

#include <algorithm>
#include <utility>

#include "sharding/bug.h"

#include "base/pure.h"

namespace pgquorum::sharding {

CommitBarrier::Closure CommitBarrier::Enter(int64_t now_ms) {
  Expire(now_ms);
  const bool waits = closers_ > 0 && !PGQUORUM_SHARDING_BUG(kBarrierIgnored);
  ++(waits ? waiting_ : admitted_);
  return waits ? closure_ : 0;
}

void CommitBarrier::Leave(Closure entered) {
  if (entered == closure_) {
    --waiting_;
  } else {
    ++left_;
  }
}

CommitBarrier::Closure CommitBarrier::Close(int64_t now_ms, int hold_ms) {
  Expire(now_ms);
  if (closers_++ == 0) {
    closed_at_ms_ = now_ms;
  }
  hold_ms_ = std::max(hold_ms_, PGQUORUM_SHARDING_BUG(kBarrierStaysClosed) ? INT32_MAX : hold_ms);
  return closure_;
}

void CommitBarrier::Open(Closure closure) {
  if (closure == closure_ && closers_ > 0 && --closers_ == 0) {
    EndClosure();
  }
}

int64_t CommitBarrier::TimeLeft(Closure closure, int64_t now_ms) {
  Expire(now_ms);
  return closure == closure_ && closers_ > 0 ? closed_at_ms_ + hold_ms_ - now_ms : 0;
}

uint64_t CommitBarrier::Mark() const {
  return admitted_ == left_ || PGQUORUM_SHARDING_BUG(kBarrierNotDrained) ? admitted_ : 0;
}

bool CommitBarrier::IsQuietSince(uint64_t mark) const {
  return mark == admitted_;
}

void CommitBarrier::Expire(int64_t now_ms) {
  if (closers_ > 0 && now_ms >= closed_at_ms_ + hold_ms_) {
    EndClosure();
  }
}

void CommitBarrier::EndClosure() {
  ++closure_;
  closers_ = 0;
  hold_ms_ = 0;
  admitted_ += std::exchange(waiting_, 0);
}

}  // namespace pgquorum::sharding
