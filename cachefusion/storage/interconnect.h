// What one process of an instance needs of the other instances. Implemented by
// service/service_client.h. Commit numbers are plain integers here, below tx/.
#pragma once

#include <cstdint>
#include <functional>

#include "base/status.h"
#include "cachefusion/types.h"

namespace pgquorum::fusion {

class Interconnect {
 public:
  virtual ~Interconnect() = default;

  // Waits until the page's frame, which the caller has pinned, has at least `mode`. On success the
  // caller is one of CacheFrame::grantees.
  virtual Status RequestPage(PageId page, BlockMode mode) = 0;
  // Waits until those of `count` pages that the caller has pinned, and that had no mode, have had
  // `mode`. Nothing keeps another instance from taking them again.
  virtual Status RequestRun(PageId first, uint32_t count, BlockMode mode) = 0;
  // A page that another instance waits for may be free now.
  virtual void WakeService() = 0;
  // Before a change of pages begins: waits out the short pause for the cut of a backup.
  virtual void AwaitResume() = 0;
  // Waits until every instance has done Storage::ForgetSegment().
  virtual Status ForgetSegment(uint64_t segment) = 0;

  // Sends the clock, which has reached `scn`, to all instances; and waits until all have it.
  virtual void BroadcastClock(uint64_t scn) = 0;
  virtual Status AwaitEcho(uint64_t scn) = 0;
  // Calls `known` whenever an entry of a transaction table may have changed, until it is true.
  virtual Status AwaitOutcome(const std::function<bool()>& known) = 0;
  virtual void OutcomeChanged() = 0;

  // No snapshot of another instance, now or later, is older.
  virtual uint64_t Horizon() const = 0;
  // No transaction of that other instance with a smaller number is running.
  virtual uint64_t OldestTransaction(InstanceId instance) const = 0;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
