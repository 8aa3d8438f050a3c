// A model of one table's entry in PostgreSQL's lock manager.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <map>
#include <vector>

#include "cachefusion/service/table_lock_rules.h"

namespace pgquorum::fusion::table_lock_sim {

// Modes count from ACCESS SHARE, 1, to ACCESS EXCLUSIVE. 0 is none.
inline constexpr std::size_t kRowExclusive = 3;
inline constexpr std::size_t kShare = 5;
inline constexpr std::size_t kAccessExclusive = 8;
inline constexpr std::array kConflicts = {0,     0x100, 0x180, 0x1E0, 0x1F0,
                                          0x1D8, 0x1F8, 0x1FC, 0x1FE};

struct Claim {
  std::size_t owner = 0;
  std::size_t mode = 0;
  uint64_t number = 0;
  uint32_t table = 0;
};

class ServerLock {
 public:
  // A holder goes before the first that waits for it.
  void Request(const Claim& claim) {
    const int held = Modes(held_, claim.owner, true);
    queue_.insert(std::ranges::find_if(
                      queue_, [held](const Claim& c) { return (kConflicts[c.mode] & held) != 0; }),
                  claim);
    Grant();
  }
  // Also ends the owner's wait.
  void Release(std::size_t owner, uint64_t from) {
    std::erase_if(queue_, [&](const Claim& c) { return c.owner == owner; });
    std::erase_if(held_, [&](const Claim& c) { return c.owner == owner && c.number >= from; });
    Grant();
  }
  // True: the waiting claim is granted out of turn.
  bool AdvanceUpgrade(const Claim& claim, std::size_t held) {
    const LockUpgrade upgrade = {kConflicts[held], kConflicts[claim.mode]};
    const int others = Modes(held_, claim.owner, false);
    if (!upgrade.Passes(others | Modes(queue_, claim.owner, false)) ||
        upgrade.WaitsForHolder(others)) {
      return false;
    }
    held_.push_back(claim);
    Release(claim.owner, UINT64_MAX);
    return true;
  }
  void PassQueue(const Claim& claim) {
    if (Waits(claim.owner) && (Modes(held_, claim.owner, false) & kConflicts[claim.mode]) == 0) {
      held_.push_back(claim);
      Release(claim.owner, UINT64_MAX);
    }
  }
  // Whom a waiting claim waits for, each with its conflicting modes: none if it is only ahead.
  std::map<std::size_t, int> Blockers(const Claim& claim, std::size_t held) const {
    const LockUpgrade upgrade = {kConflicts[held], kConflicts[claim.mode]};
    const bool passes =
        upgrade.Passes(Modes(held_, claim.owner, false) | Modes(queue_, claim.owner, false));
    std::map<std::size_t, int> blockers;
    for (auto ahead = queue_.begin(); !passes && ahead->owner != claim.owner; ++ahead) {
      if ((kConflicts[claim.mode] >> ahead->mode & 1) != 0) {
        blockers[ahead->owner] = 0;
      }
    }
    for (const Claim& other : held_) {
      const int modes = Modes(held_, other.owner, true) & kConflicts[claim.mode];
      if (other.owner != claim.owner && modes != 0 && (!passes || upgrade.WaitsForHolder(modes))) {
        blockers[other.owner] = modes;
      }
    }
    return blockers;
  }
  bool Waits(std::size_t owner) const { return Modes(queue_, owner, true) != 0; }
  bool empty() const { return held_.empty() && queue_.empty(); }

 private:
  static int Modes(const std::vector<Claim>& claims, std::size_t owner, bool own) {
    int modes = 0;
    for (const Claim& claim : claims) {
      modes |= (claim.owner == owner) == own ? 1 << claim.mode : 0;
    }
    return modes;
  }

  void Grant() {
    int ahead = 0;
    for (auto claim = queue_.begin(); claim != queue_.end();) {
      if ((kConflicts[claim->mode] & (ahead | Modes(held_, claim->owner, false))) != 0) {
        ahead |= 1 << claim++->mode;
      } else {
        held_.push_back(*claim);
        claim = queue_.erase(claim);
      }
    }
  }

  std::vector<Claim> held_;
  std::vector<Claim> queue_;
};

}  // namespace pgquorum::fusion::table_lock_sim

#include "base/pure.h"
