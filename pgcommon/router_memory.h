// Shared memory between the consensus worker and the backends that serve routers.
#pragma once

#include "router/control.h"
#include "pgcommon/seqlock.h"

#include "pgcommon/pg.h"

#include <atomic>
#include <span>

namespace pgquorum::shared {

// A struct of router/control.h, encoded.
class EncodedCell {
 public:
  // One writer at a time. What does not fit is published as empty.
  void Publish(std::string_view bytes);
  std::string Read() const;
  uint64_t sequence() const { return cell_.sequence(); }

 private:
  struct Bytes {
    uint32_t size;
    char data[12'284];
  };

  SeqLocked<Bytes> cell_;
};

enum class RouterSession : uint32_t { kPooled, kControl, kOwnControl };

struct RouterSlot {
  std::atomic<int32_t> pid;
  std::atomic<RouterSession> kind;
};

struct RouterMemory {
  EncodedCell topology;  // by the consensus worker
  EncodedCell counters;  // by the control session of the node's own router
  // A pooled backend takes its slot before it reads this; the worker sets it before it counts them.
  std::atomic<bool> paused;
  std::atomic<uint64_t> vacate;
  std::atomic<double> olap_cost_threshold;  // 0: no plan is too costly for this node
};

}  // namespace pgquorum::shared

namespace pgquorum::shmem {

std::size_t RouterMemorySize();

// All attach on first use, which takes a lightweight lock and so needs a PGPROC.
shared::RouterMemory& RouterMemory();
void TakeRouterSlot(shared::RouterSession kind);
// PGPROC numbers.
std::vector<uint32_t> RouterSessions(shared::RouterSession kind);
// They send what has changed.
void WakeControlSessions();

}  // namespace pgquorum::shmem
