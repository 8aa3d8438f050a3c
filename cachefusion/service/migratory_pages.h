// Pages that this instance changes soon after reading them, such as those of a row that all
// instances update. Asking for them exclusively at once saves the second conversion.
#pragma once

#include <cstddef>
#include <unordered_map>

#include "cachefusion/types.h"

namespace pgquorum::fusion {

class MigratoryPages {
 public:
  // All is forgotten beyond `capacity` pages.
  explicit MigratoryPages(std::size_t capacity) : capacity_(capacity) {}

  BlockMode ModeToAsk(PageId page, BlockMode wanted) const {
    return arrived_as_.contains(page) ? BlockMode::kExclusive : wanted;
  }
  void Upgraded(PageId page) {
    if (arrived_as_.size() >= capacity_) {
      arrived_as_.clear();
    }
    arrived_as_.try_emplace(page);
  }
  void Arrived(PageId page, Psn psn) {
    if (const auto found = arrived_as_.find(page); found != arrived_as_.end()) {
      found->second = psn;
    }
  }
  // A page that leaves as it came was only read.
  void Demanded(PageId page, Psn psn) {
    if (const auto found = arrived_as_.find(page);
        found != arrived_as_.end() && found->second == psn) {
      arrived_as_.erase(found);
    }
  }

 private:
  std::size_t capacity_;
  std::unordered_map<PageId, Psn> arrived_as_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
