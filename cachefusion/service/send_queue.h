// The envelopes that wait for a congested connection. One never overtakes an earlier one of the
// same or a higher priority, and is overtaken only for a few ticks.
#pragma once

#include <map>
#include <utility>

#include "cachefusion/service/envelope.h"

namespace pgquorum::fusion {

class SendQueue {
 public:
  void Push(Envelope envelope, uint64_t now_ticks) {
    const uint64_t due = now_ticks + kTicksPerPriority * PriorityOf(envelope);
    by_due_.emplace(due, std::move(envelope));
  }
  Envelope Pop() { return std::move(by_due_.extract(by_due_.begin()).mapped()); }
  std::size_t size() const { return by_due_.size(); }

 private:
  // The critical priority is that of acknowledgements, which show that an instance lives and are
  // not queued.
  enum Priority : uint64_t { kHigh, kNormal, kLow };
  static constexpr uint64_t kTicksPerPriority = 2;
  static constexpr std::size_t kShortReplyBytes = 1024;  // longer ones are the rows of a query

  // Coherence needs pages, locks, removals and the status in order, so they share one.
  static Priority PriorityOf(const Envelope& envelope) {
    if (envelope.kind == EnvelopeKind::kReply) {
      return envelope.body.size() > kShortReplyBytes ? kLow : kNormal;
    }
    return envelope.kind == EnvelopeKind::kCall ? kNormal : kHigh;
  }

  std::multimap<uint64_t, Envelope> by_due_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
