// Rows of a view of the consensus worker, for a process that must not wait for them.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <utility>

#include "base/status.h"

struct dsm_segment;

namespace pgquorum::shared {
struct RequestSlot;
}

namespace pgquorum::shmem {

// One request at a time. It has no timeout: a worker that restarts answers it, and the answer sets
// this process's latch. Raises nothing. Destroy it before shared memory is detached.
class AsyncRows {
 public:
  explicit AsyncRows(std::string view) : view_(std::move(view)) {}
  AsyncRows(const AsyncRows&) = delete;
  AsyncRows& operator=(const AsyncRows&) = delete;
  ~AsyncRows();

  // False if no request slot is free.
  bool Start();
  // After Start(): the encoded rows (pgcommon/row_codec.h) or the error, once; nullopt until then.
  std::optional<Result<std::string>> Poll();

 private:
  void Send();
  Status GrowSegment(std::size_t size);

  std::string view_;
  shared::RequestSlot* slot_ = nullptr;
  dsm_segment* segment_ = nullptr;  // kept, so that a large view takes one round trip
  std::size_t segment_size_ = 0;
};

}  // namespace pgquorum::shmem
