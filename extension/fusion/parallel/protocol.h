// How a query's leader runs a share of its plan on another instance (docs/design/0046). It calls
// that instance's service, which starts a worker and passes on the worker's messages one by one.
#pragma once

#include <cstddef>
#include <cstdint>

#include "cachefusion/service/shared.h"

namespace pgquorum::fusion::server {

// The first argument of such a call. The second is a ShareStep, the third names the share.
inline constexpr uint64_t kShareCall = 5;

// In the low half of the argument. Values are never renumbered.
enum class ShareStep : uint32_t {
  kAppend = 1,  // the body is a part of the request; the high half says where
  kStart = 2,
  kPoll = 3,  // the reply is the next message, or empty
  kWait = 4,  // likewise, after waiting a moment for one
  kEnd = 5,
};

// The first byte of a message.
enum class ShareMessage : char {
  kStarted = 'S',
  kRows = 'D',  // a piece of a stream of minimal tuples
  kComplete = 'C',
  kError = 'E',  // a pg::ErrorText
  kGone = 'X',   // from the service: there is no such worker
};

// The leader's DOP is at most this, so that a set of shares is one word.
inline constexpr int kMaxShares = 32;

// The worker's segment holds the queue of its messages, and then the request.
inline constexpr std::size_t kShareQueueBytes = 16 * kMaxCallReplyBytes;

struct ShareWorkerArguments {
  uint32_t segment;
  uint32_t request_bytes;
};

}  // namespace pgquorum::fusion::server
