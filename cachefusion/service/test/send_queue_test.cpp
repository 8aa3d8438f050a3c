#include "cachefusion/service/send_queue.h"

#include <gtest/gtest.h>

#include <vector>

namespace pgquorum::fusion {
namespace {

Envelope Numbered(EnvelopeKind kind, uint64_t id, std::size_t bytes = 0) {
  return {kind, Epoch(), 0, id, std::string(bytes, 'x')};
}

TEST(SendQueue, CoherenceGoesBeforeCallsAndCallsBeforeRows) {
  using enum EnvelopeKind;
  SendQueue queue;
  for (const Envelope& envelope :
       {Numbered(kReply, 6, 16384), Numbered(kCall, 4, 4096), Numbered(kMessage, 1, 8192),
        Numbered(kReply, 5), Numbered(kForgot, 2), Numbered(kStatus, 3)}) {
    queue.Push(envelope, 0);
  }
  for (uint64_t id = 1; id <= 6; ++id) {
    EXPECT_EQ(queue.Pop().id, id);
  }
}

TEST(SendQueue, RowsDoNotStarve) {
  SendQueue queue;
  queue.Push(Numbered(EnvelopeKind::kReply, 99, 16384), 0);
  std::vector<uint64_t> sent;
  for (uint64_t tick = 0; tick < 6; ++tick) {
    queue.Push(Numbered(EnvelopeKind::kMessage, tick), tick);
    sent.push_back(queue.Pop().id);
  }
  EXPECT_EQ(sent, (std::vector<uint64_t>{0, 1, 2, 3, 99, 4}));
}

}  // namespace
}  // namespace pgquorum::fusion
