// Outcomes of proposals on their way to who proposed: told in order, one at a time, and not in a
// turn, so that nobody whom they wake finds it taken.
#pragma once

#include <atomic>
#include <iterator>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "raftlog/runtime/host.h"

namespace pgquorum::raft {

class Answers {
 public:
  // In a turn.
  void Add(ProposeDone done, Status status, Index index = Index(), std::string result = {}) {
    added_.push_back({std::move(done), std::move(status), index, std::move(result)});
  }
  // From any thread: released, and not being told yet.
  std::size_t untold() const { return untold_.load(std::memory_order_relaxed); }

  // At the end of a turn. True: the caller has to Tell(). Else there is nothing to tell, or whoever
  // is telling goes on with these.
  bool Release() {
    if (added_.empty()) {
      return false;
    }
    std::lock_guard lock(mutex_);
    untold_.fetch_add(added_.size(), std::memory_order_relaxed);
    if (released_.empty()) {
      released_.swap(added_);
    } else {
      released_.insert(released_.end(), std::make_move_iterator(added_.begin()),
                       std::make_move_iterator(added_.end()));
      added_.clear();
    }
    return !telling_.exchange(true);
  }
  void Tell() {
    while (true) {
      told_.clear();  // what the callbacks hold, too, goes before Wait() returns
      {
        std::lock_guard lock(mutex_);
        told_.swap(released_);
        if (told_.empty()) {
          telling_ = false;
          break;
        }
      }
      for (Answer& answer : told_) {
        untold_.fetch_sub(1, std::memory_order_relaxed);
        answer.done(std::move(answer.status), answer.index, std::move(answer.result));
      }
    }
    telling_.notify_all();
  }
  // Until nobody tells any more. No turn comes after it.
  void Wait() const { telling_.wait(true); }

 private:
  struct Answer {
    ProposeDone done;
    Status status;
    Index index;
    std::string result;
  };

  std::vector<Answer> added_;  // the turn's
  std::vector<Answer> told_;   // of whoever tells
  std::mutex mutex_;
  std::vector<Answer> released_;
  std::atomic<std::size_t> untold_{0};
  std::atomic<bool> telling_{false};  // changed under mutex_
};

}  // namespace pgquorum::raft

#include "base/pure.h"
