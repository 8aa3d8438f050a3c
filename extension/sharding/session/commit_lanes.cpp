#include "extension/sharding/session/commit_lanes.h"

#include "extension/sharding/coordinator.h"
#include "extension/sharding/locks.h"

namespace pgquorum::sharding {
namespace {

constexpr uint32 kLanes = 64;

struct Lanes {
  std::atomic<uint32> next;
  std::array<std::atomic<uint64_t>, kLanes> groups;  // each a GroupSet
};

std::optional<uint32> g_own_lane;

Lanes& LanesOfDatabase() {
  using All = std::array<Lanes, std::tuple_size_v<decltype(SharedMemory::coordinators)>>;
  static All* all = nullptr;
  if (all == nullptr) {
    all = shmem::AttachOrCreate<All>("pgquorum commit lanes", sizeof(All), [](All&) {});
  }
  return (*all)[static_cast<Size>(&OwnSlot() - Shared().coordinators.data())];
}

}  // namespace

void EnterCommitLane(GroupSet groups) {
  Lanes& lanes = LanesOfDatabase();
  uint32 lane = lanes.next++ % kLanes;
  for (uint32 tried = 1; tried < kLanes && lanes.groups[lane] != 0; ++tried) {
    lane = lanes.next++ % kLanes;
  }
  SetLock(TagOf(LockKind::kCommitLane, lane), ExclusiveLock, true);
  lanes.groups[lane] = groups.bits;
  g_own_lane = lane;
}

void LeaveCommitLane() {
  if (const std::optional<uint32> lane = std::exchange(g_own_lane, std::nullopt)) {
    LanesOfDatabase().groups[*lane] = 0;
    SetLock(TagOf(LockKind::kCommitLane, *lane), ExclusiveLock, false);
  }
}

CommitsUnderWay::CommitsUnderWay(GroupSet groups) {
  const Lanes& lanes = LanesOfDatabase();
  for (uint32 lane = 0; lane < kLanes; ++lane) {
    lanes_ |= (lanes.groups[lane] & groups.bits) != 0 ? uint64_t{1} << lane : 0;
  }
}

// WaitForLockers() would not do: it skips a transaction whose local commit is over.
void CommitsUnderWay::Await() const {
  for (uint64_t left = lanes_; left != 0; left &= left - 1) {
    const LOCKTAG lock = TagOf(LockKind::kCommitLane, static_cast<uint32>(std::countr_zero(left)));
    SetLock(lock, RowShareLock, true);
    SetLock(lock, RowShareLock, false);
  }
}

}  // namespace pgquorum::sharding
