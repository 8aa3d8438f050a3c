// One writer publishes a plain structure to many readers without locks (a sequence lock).
//
// Why not an LWLock: the writer must never wait for a backend that was stopped or killed while it
// held the lock, and readers sit on the path of every connection. Publications alternate between
// two copies, so a writer that is descheduled or killed half-way leaves the last one readable. A
// reader tries again only if the writer has overtaken it.
//
// The payload is copied word by word with relaxed atomics: no data race in the sense of C++.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <type_traits>

namespace pgquorum::shared {

template <typename T>
class SeqLocked {
  static_assert(std::is_trivially_copyable_v<T> && std::is_default_constructible_v<T>);
  static constexpr std::size_t kWords = (sizeof(T) + 7) / 8;

 public:
  // Tries of one Read(). Each that fails has seen a publication end and the next begin.
  static constexpr int kTries = 1000;

  // Only one process, and in it only one thread, may call this.
  void Publish(const T& value) {
    std::array<uint64_t, kWords> copy{};
    std::memcpy(copy.data(), &value, sizeof(T));
    uint64_t before = sequence();
    sequence_.store(before + 1, std::memory_order_release);
    std::atomic_thread_fence(std::memory_order_release);
    auto& words = copies_[CopyOf(before + 2)];
    for (std::size_t i = 0; i < kWords; ++i) {
      words[i].store(copy[i], std::memory_order_relaxed);
    }
    sequence_.store(before + 2, std::memory_order_release);
  }

  // False when nothing was ever published, or when no consistent copy could be had.
  bool Read(T& value) const {
    std::array<uint64_t, kWords> copy;
    for (int attempt = 0; attempt < kTries; ++attempt) {
      uint64_t before = sequence();
      if (before == 0) {
        return false;
      }
      const auto& words = copies_[CopyOf(before)];
      for (std::size_t i = 0; i < kWords; ++i) {
        copy[i] = words[i].load(std::memory_order_relaxed);
      }
      std::atomic_thread_fence(std::memory_order_acquire);
      // The publication that overwrites this copy begins with before + 3.
      if (sequence_.load(std::memory_order_relaxed) <= before + 2) {
        std::memcpy(static_cast<void*>(&value), copy.data(), sizeof(T));
        return true;
      }
    }
    return false;
  }

  // Grows with every publication; equal numbers mean that nothing has changed.
  uint64_t sequence() const { return sequence_.load(std::memory_order_acquire) & ~uint64_t{1}; }

 private:
  static std::size_t CopyOf(uint64_t sequence) { return sequence / 2 % 2; }

  std::atomic<uint64_t> sequence_{0};  // odd during a publication
  std::array<std::array<std::atomic<uint64_t>, kWords>, 2> copies_{};
};

}  // namespace pgquorum::shared

#include "base/pure.h"
