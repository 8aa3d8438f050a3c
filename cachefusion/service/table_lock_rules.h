// The decisions of the protocol that locks a table at all instances (docs/design/0036). The queues
// and the modes are those of each server's lock manager.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <set>

#include "cachefusion/bug.h"
#include "cachefusion/service/roster.h"

namespace pgquorum::fusion {

// The way of one request through the live instances, also those that join meanwhile.
class LockRoute {
 public:
  // The primary comes first, so conflicting requests queue there and do not deadlock.
  const RosterEntry* Next(const Roster& roster) const {
    const RosterEntry* next = nullptr;
    for (const RosterEntry& life : roster.entries) {
      if (life.live() && life.boot == resumes_at_ && visited_.empty()) {
        return &life;
      }
      const bool first =
          life.incarnation == roster.primary && !PGQUORUM_FUSION_BUG(kPrimaryNotFirst);
      if (life.live() && !visited_.contains(life.boot) && (next == nullptr || first)) {
        next = &life;
      }
    }
    return next;
  }
  void Visit(const RosterEntry& life) { visited_.insert(life.boot); }
  // The request has given its locks back. It begins again where it waited, so that it takes none
  // while that wait lasts, and a deadlock there stays visible.
  void Yield(const RosterEntry& waited_at) {
    visited_.clear();
    resumes_at_ = waited_at.boot;
  }
  // The writers of a dead instance hold no lock, but may still commit.
  bool IsComplete(const Roster& roster) const {
    return Next(roster) == nullptr &&
           (roster.Unresolved().empty() || PGQUORUM_FUSION_BUG(kDeadWritersIgnored));
  }

 private:
  std::set<uint64_t> visited_;
  std::optional<uint64_t> resumes_at_;
};

// No transaction of this life can commit any more.
inline bool HasOutcomes(const Roster& roster, Incarnation life) {
  const RosterEntry* entry = roster.Find(life);
  return entry == nullptr ||
         (!entry->live() && (entry->resolved || PGQUORUM_FUSION_BUG(kProxyEndsAtDeath)));
}

enum class ProxyStep : uint8_t { kWait, kCancel, kOrder, kReply };

// By the numbers of the proxy's last order, and of its owner's.
inline ProxyStep NextProxyStep(bool busy, uint64_t ordered, uint64_t wanted) {
  if (busy) {
    return ordered == wanted || PGQUORUM_FUSION_BUG(kProxyNotCancelled) ? ProxyStep::kWait
                                                                        : ProxyStep::kCancel;
  }
  return ordered == wanted || (ordered != 0 && PGQUORUM_FUSION_BUG(kStaleProxyAnswer))
             ? ProxyStep::kReply
             : ProxyStep::kOrder;
}

// The request of a transaction that has locked the table at its own instance already. Whoever has a
// mode elsewhere that conflicts with that lock is still on its route, and cannot finish it first.
// On one server it would be waiting, and the holder would pass it. Sets of modes are bit masks.
struct LockUpgrade {
  int conflicts_with_held = 0;
  int conflicts_with_wanted = 0;

  // Given all that is held or awaited at an instance. If so, it waits for no queue there.
  bool Passes(int modes) const {
    return (modes & conflicts_with_held) != 0 && !PGQUORUM_FUSION_BUG(kUpgradeQueues);
  }
  bool WaitsForHolder(int modes) const {
    return (modes & conflicts_with_wanted & ~conflicts_with_held) != 0 &&
           !PGQUORUM_FUSION_BUG(kUpgradePassesHolders);
  }
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
