// Tells the block protocol of the grants that the cache holds or has lost without its knowledge
// (storage/retained_grants.h).
#pragma once

#include <optional>
#include <unordered_map>

#include "cachefusion/instance.h"
#include "cachefusion/storage/frame_access.h"

namespace pgquorum::fusion {

class PageGrants {
 public:
  PageGrants(Instance& instance, FrameAccess& frames) : instance_(instance), frames_(frames) {}

  void Reconcile(PageId page, std::optional<uint32_t> frame);
  void ForgetEvicted();
  // A new directory will name the frames alone, so all other grants end. Returns the frames that
  // it has pinned: copies that may be the last of their version.
  std::unordered_map<PageId, uint32_t> ReconcileAll();
  void AcceptExtent(const Message& grant);
  void CedeExtent(const Message& demand, BlockMode keep);

 private:
  Instance& instance_;
  FrameAccess& frames_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
