// What an instance has in shared memory, for threads in place of processes.
#pragma once

#include <cstring>
#include <shared_mutex>
#include <vector>

#include "cachefusion/storage/storage.h"

namespace pgquorum::fusion {

class ThreadLatches : public Latches {
 public:
  explicit ThreadLatches(uint32_t count) : latches_(count) {}

  void Acquire(LatchId latch, LatchMode mode) override {
    Latch& l = latches_[latch];
    if (mode == LatchMode::kShared) {
      l.mutex.lock_shared();
    } else {
      l.mutex.lock();
      l.exclusive = true;
    }
  }
  bool TryAcquire(LatchId latch, LatchMode mode) override {
    Latch& l = latches_[latch];
    if (mode == LatchMode::kShared) {
      return l.mutex.try_lock_shared();
    }
    if (!l.mutex.try_lock()) {
      return false;
    }
    l.exclusive = true;
    return true;
  }
  void Release(LatchId latch) override {
    Latch& l = latches_[latch];
    if (l.exclusive) {  // only its exclusive holder can see it set
      l.exclusive = false;
      l.mutex.unlock();
    } else {
      l.mutex.unlock_shared();
    }
  }

 private:
  struct Latch {
    std::shared_mutex mutex;
    bool exclusive = false;
  };
  std::vector<Latch> latches_;
};

// Shared memory of one life of an instance.
class Memory {
 public:
  explicit Memory(const StorageSizes& sizes)
      : latches(sizes.LatchCount()), bytes_(sizes.MemoryBytes() / 64 + 1) {
    std::memset(bytes_.data(), 0, bytes_.size() * sizeof(Line));
  }
  void* get() { return bytes_.data(); }

  ThreadLatches latches;

 private:
  struct alignas(64) Line {
    char bytes[64];
  };
  std::vector<Line> bytes_;
};

}  // namespace pgquorum::fusion
