// The service's end of the processes' slots.
#pragma once

#include <algorithm>
#include <bit>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "cachefusion/service/shared.h"

namespace pgquorum::fusion {

struct Request {
  uint32_t slot = 0;
  uint32_t number = 0;  // ServiceSlot::request when it was taken
  RequestKind kind = RequestKind::kPage;
  CallArguments arguments = {};
  uint64_t taken_us = 0;
  std::string body = {};  // of a call
};

class Requests {
 public:
  Requests(ServiceMemory memory, Waits& waits)
      : memory_(memory), waits_(waits), taken_(memory.slots.size()) {}

  // Each request once.
  std::vector<Request> TakeNew() {
    constexpr std::size_t kBits = ServiceShared::kAskedWords * 64;
    std::vector<Request> found;
    for (std::size_t word = 0; word < ServiceShared::kAskedWords; ++word) {
      std::atomic<uint64_t>& asked = memory_.shared.asked[word];
      for (uint64_t bits = asked.load() == 0 ? 0 : asked.exchange(0); bits != 0; bits &= bits - 1) {
        const std::size_t first = word * 64 + static_cast<std::size_t>(std::countr_zero(bits));
        for (std::size_t slot = first; slot < taken_.size(); slot += kBits) {
          Take(static_cast<uint32_t>(slot), found);
        }
      }
    }
    return found;
  }

  bool IsAwaited(const Request& request) const {
    return memory_.slots[request.slot].request.load() == request.number;
  }

  // False: the process has given up.
  bool Finish(const Request& request, std::string_view reply = {}) {
    ServiceSlot& slot = memory_.slots[request.slot];
    if (!IsAwaited(request)) {
      return false;
    }
    slot.reply_size = static_cast<uint32_t>(reply.copy(slot.reply.data(), slot.reply.size()));
    uint32_t expected = request.number;
    const bool awaited = slot.request.compare_exchange_strong(expected, expected + 1);
    waits_.WakeAll(slot.request);
    return awaited;
  }

 private:
  void Take(uint32_t index, std::vector<Request>& found) {
    const ServiceSlot& slot = memory_.slots[index];
    Request request = {index, slot.request.load(), slot.kind.load(), {}, waits_.NowUs()};
    std::copy(slot.arguments.begin(), slot.arguments.end(), request.arguments.begin());
    request.body.assign(slot.body.data(), slot.body_size.load());
    // The second look: the arguments may be those of a later request, which sets its bit again.
    if (request.number % 2 == 1 && request.number != taken_[index] && IsAwaited(request)) {
      taken_[index] = request.number;
      found.push_back(std::move(request));
    }
  }

  ServiceMemory memory_;
  Waits& waits_;
  std::vector<uint32_t> taken_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
