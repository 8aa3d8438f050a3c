#include "cachefusion/service/page_grants.h"

#include "base/check.h"
#include "cachefusion/bug.h"

#include "base/pure.h"

namespace pgquorum::fusion {

// Only a clean frame is evicted. One that is taken again has its retained mode, or none.
void PageGrants::Reconcile(PageId page, std::optional<uint32_t> frame) {
  const Frame* held = instance_.blocks().Find(page);
  const bool known = held != nullptr && held->mode != BlockMode::kNull;
  const BlockMode mode = frame ? frames_.ModeOf(*frame) : BlockMode::kNull;
  if (known && mode == BlockMode::kNull) {
    instance_.blocks().Sync(page, held->psn, RedoAddress());
    PGQUORUM_CHECK(instance_.blocks().Evict(page) == EvictResult::kGone);
  } else if (!known && mode != BlockMode::kNull) {
    instance_.blocks().Restore(page, mode);
  }
}

void PageGrants::ForgetEvicted() {
  std::vector<PageId> pages;
  for (const auto& [page, held] : instance_.blocks().frames()) {
    if (!frames_.IsGranted(page)) {
      pages.push_back(page);
    }
  }
  for (const PageId page : pages) {
    Reconcile(page, std::nullopt);
  }
}

std::unordered_map<PageId, uint32_t> PageGrants::ReconcileAll() {
  if (!PGQUORUM_FUSION_BUG(kGrantsOutliveEpoch)) {
    frames_.retained().Suspend();
  }
  std::unordered_map<PageId, uint32_t> pinned;
  for (const PageId page : frames_.Pages()) {
    const std::optional<uint32_t> frame = frames_.PinIfPresent(page);
    Reconcile(page, frame);
    const Frame* held = instance_.blocks().Find(page);
    if (frame && held != nullptr && held->unsaved && held->mode == BlockMode::kShared) {
      pinned.emplace(page, *frame);
    } else if (frame) {
      frames_.Unpin(*frame);
    }
  }
  ForgetEvicted();
  frames_.retained().Resume();
  return pinned;
}

void PageGrants::AcceptExtent(const Message& grant) {
  if (grant.data.empty()) {
    return;
  }
  const BlockMode mode = grant.type == MessageType::kUpgrade ? BlockMode::kExclusive : grant.mode;
  const PageSet granted =
      PGQUORUM_FUSION_BUG(kWholeExtentTaken) ? ~PageSet() : DecodePageSet(grant.data);
  const PageSet pages = granted & ~frames_.retained().Held(grant.page, mode);
  for (uint32_t place = 0; place < kExtentBlocks; ++place) {
    const PageId page = PageOfExtent(grant.page, place);
    if (pages[place] && frames_.RetainIfAbsent(page, mode)) {
      Reconcile(page, std::nullopt);
    }
  }
}

// Who wants one page that is not in use here will probably want its neighbours.
void PageGrants::CedeExtent(const Message& demand, BlockMode keep) {
  const PageSet pages = PGQUORUM_FUSION_BUG(kCededGrantsKept)
                            ? frames_.retained().Held(demand.page, BlockMode::kShared)
                            : frames_.retained().Lower(demand.page, keep);
  for (uint32_t place = 0; place < kExtentBlocks; ++place) {
    if (pages[place]) {
      Reconcile(PageOfExtent(demand.page, place), std::nullopt);
    }
  }
  instance_.blocks().Cede(demand, pages, keep);
}

}  // namespace pgquorum::fusion
