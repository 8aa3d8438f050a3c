// Grants by extent. They ride on the messages about one page, and either side may ignore them: the
// directory then names a holder too many, as after a silent eviction.
#include "cachefusion/gcs/block_master.h"

#include "base/pure.h"

namespace pgquorum::fusion {

PageSet BlockMaster::GrantExtent(PageId page, const Conversion& conversion) {
  const QueuedRequest& request = conversion.request;
  ExtentEntry* extent =
      takes_extents_.Has(request.from) ? directory_.extents().FindOrAdd(page) : nullptr;
  if (extent == nullptr) {
    return {};
  }
  PageSet pages = directory_.FoldExtent(page);
  // Grants are repeated, since the holder may have forgotten them; but not at each upgrade of a
  // contended page.
  if (conversion.in_place) {
    pages &= ~extent->OwnedBy(request.from);
  }
  return extent->Grant(request.from, request.mode, pages);
}

void BlockMaster::TakeBackExtent(const Message& answer) {
  ExtentEntry* extent = answer.data.empty() ? nullptr : directory_.extents().FindOrAdd(answer.page);
  if (extent == nullptr) {
    return;
  }
  const PageSet folded = directory_.FoldExtent(answer.page);
  for (uint32_t place = 0; place < kExtentBlocks; ++place) {
    const Entry* entry =
        folded[place] ? nullptr : directory_.Find(PageOfExtent(answer.page, place));
    const std::optional<Conversion> active =
        entry != nullptr && entry->work ? entry->work->active : std::nullopt;
    if (active && active->request.from == answer.from) {
      return;  // a grant of the same pages may have crossed the answer
    }
  }
  extent->Lower(answer.from, answer.have, DecodePageSet(answer.data));
}

}  // namespace pgquorum::fusion
