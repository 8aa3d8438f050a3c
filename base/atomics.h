// Operations that std::atomic lacks.
#pragma once

#include <atomic>
#include <cstdint>

namespace pgquorum {

// Makes `value` at least `floor`. True if that changed it.
inline bool RaiseTo(std::atomic<uint64_t>& value, uint64_t floor) {
  uint64_t known = value.load();
  while (known < floor && !value.compare_exchange_weak(known, floor)) {
  }
  return known < floor;
}

}  // namespace pgquorum

#include "base/pure.h"
