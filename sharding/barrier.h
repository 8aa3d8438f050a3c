// Holds back the one-phase commits at a group's server for a bounded time, and tells whether any
// has passed. The caller serializes the calls.
//
// Who closes it waits only for admitted commits, which wait for nobody. So closing several groups
// at once cannot deadlock.
#pragma once

#include <cstdint>

namespace pgquorum::sharding {

class CommitBarrier {
 public:
  // Names one period in which the barrier is closed. 0: none.
  using Closure = uint64_t;

  // `first` must exceed the closures of earlier lives of the server.
  explicit CommitBarrier(Closure first = 1) : closure_(first) {}

  // A commit waits while the returned closure lasts, and leaves when it is visible or aborted.
  Closure Enter(int64_t now_ms);
  void Leave(Closure entered);

  // Begins a closure or joins the present one, which then lasts up to `hold_ms` from its beginning.
  Closure Close(int64_t now_ms, int hold_ms);
  // The last one to open admits all waiting commits, before anybody can close again.
  void Open(Closure closure);
  // 0 if the closure has ended.
  int64_t TimeLeft(Closure closure, int64_t now_ms);

  // 0 while an admitted commit has not left.
  uint64_t Mark() const;
  // True: no commit has become visible since.
  bool IsQuietSince(uint64_t mark) const;

 private:
  void Expire(int64_t now_ms);
  void EndClosure();

  Closure closure_;  // the present one, or else the next
  int closers_ = 0;
  int64_t closed_at_ms_ = 0;
  int hold_ms_ = 0;
  uint64_t waiting_ = 0;
  uint64_t admitted_ = 1;
  uint64_t left_ = 1;
};

}  // namespace pgquorum::sharding

#include "base/pure.h"
