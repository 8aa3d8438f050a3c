// The waits of an instance's processes, as edges for the deadlock detector. Its nodes are
// processes, and transactions, which wait for their own process.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "cachefusion/ges/soft_edges.h"
#include "cachefusion/message.h"
#include "cachefusion/service/shared.h"
#include "cachefusion/tx/word.h"

namespace pgquorum::fusion {

// A wait in the server's own lock manager, between slots.
struct LocalWait {
  uint32_t waiter = 0;
  uint32_t holder = 0;
  uint64_t since = 0;     // tells it from the waiter's other waits, and lies above their numbers
  LockOwner owner = {};   // the process of another instance for which the holder has the lock
  ResourceId cause = {};  // kQueuedBehind, HeldTable() or nothing

  WaitId id() const { return owner && cause != kQueuedBehind ? WaitId(since) : PassiveWait(since); }
};

inline LockOwner ProcessOwner(InstanceId instance, std::size_t slot) {
  constexpr uint64_t kProcess = uint64_t{1} << 55;  // above all numbers of transactions
  return MakeOwner(instance, kProcess | slot);
}

// Only a wait for another instance can be ended from outside; the others are passive.
inline std::vector<WaitEdge> WaitEdges(InstanceId self, std::span<const ServiceSlot> slots,
                                       std::span<const LocalWait> local) {
  std::vector<WaitEdge> edges;
  for (std::size_t i = 0; i < slots.size(); ++i) {
    const LockOwner process = ProcessOwner(self, i);
    if (const TxWord own(slots[i].transaction.load()); !own.none()) {
      edges.push_back({MakeOwner(self, own.number()), PassiveWait(own.number()), process, {}});
    }
    const TableRequest& request = slots[i].table_request;
    if (const uint64_t attempt = request.attempt.load(); attempt != 0) {
      edges.push_back(
          RequestOnRoute(process, attempt, request.table_mode.load(), request.kept_at_home.load()));
    }
    const uint64_t wait = slots[i].wait.load();
    const TxWord holder(slots[i].holder.load());
    if (wait != 0 && slots[i].wait.load() == wait) {
      edges.push_back({process,
                       holder.instance() == self ? PassiveWait(wait) : WaitId(wait),
                       LockOwner(holder.bits()),  // a transaction, or a ProcessOwner()
                       {}});
    }
  }
  for (const LocalWait& wait : local) {
    edges.push_back({ProcessOwner(self, wait.waiter), wait.id(),
                     wait.owner ? wait.owner : ProcessOwner(self, wait.holder), wait.cause});
  }
  return edges;
}

}  // namespace pgquorum::fusion

#include "base/pure.h"
