// Makes all members forget a segment, so that its number can be used again with versions that
// begin at 0.
//
// Each member forgets the segment when it first hears of the removal, and then tells all others.
// Until a peer has told it so, it drops what that peer says about the segment. Sessions keep their
// order, so no old message survives. A new epoch voids all of this, and the removal begins anew.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "cachefusion/message.h"

namespace pgquorum::fusion {

class Removals {
 public:
  void NewEpoch(InstanceSet others) {
    others_ = others;
    open_.clear();
  }
  // The removal `id` begins here, or `from` has forgotten its segment. True the first time: the
  // caller forgets the segment and tells all others.
  bool Note(uint64_t id, uint64_t segment, InstanceId from = {}) {
    const auto [removal, first] = open_.try_emplace(id, Removal{segment, others_});
    removal->second.missing.Remove(from);
    if (removal->second.missing.empty()) {
      open_.erase(removal);
    }
    return first;
  }
  bool IsOpen(uint64_t id) const { return open_.contains(id); }

  // Takes out what `from` says about forgotten segments. False: nothing is left of the message.
  bool Filter(InstanceId from, Message& message) const {
    for (const auto& [id, removal] : open_) {
      const uint64_t segment = removal.segment;
      if (!removal.missing.Has(from)) {
        continue;
      }
      if (message.page.segment == segment) {
        return false;
      }
      std::erase_if(message.entries, [&](const auto& e) { return e.page.segment == segment; });
    }
    return true;
  }

 private:
  struct Removal {
    uint64_t segment;
    InstanceSet missing;
  };

  InstanceSet others_;
  std::map<uint64_t, Removal> open_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
