#include "cachefusion/table/visibility_map.h"

#include <algorithm>
#include <string>
#include <utility>

#include "cachefusion/page/overflow_page.h"
#include "cachefusion/page/table_page.h"
#include "cachefusion/table/map_page.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr uint16_t kPageAllVisible = 1;  // the only flag of table and overflow pages

bool IsFlagged(const PageGuard& page) {
  return (page.header().flags & kPageAllVisible) != 0;
}

bool IsMarkedIn(const PageGuard& map, uint32_t block) {
  return (MapEntryOf(map.page(), block) & VisibilityMask(map.page())) != 0;
}

bool IsCommitStamp(TxWord word) {
  return word.stamped() && !word.never();
}

uint64_t RowsOn(const PageGuard& page) {
  const SlotNumber slots = page.header().kind == PageKind::kTable ? SlotCount(page.page()) : 0;
  uint64_t rows = 0;
  for (SlotNumber slot = 1; slot <= slots; ++slot) {
    rows += StateOfSlot(page.page(), slot) == SlotState::kVersion ? 1 : 0;
  }
  return rows;
}

Result<bool> Qualifies(const PageGuard& page, Visibility& visibility) {
  if (page.header().kind == PageKind::kOverflow) {
    VersionHeader made{};
    made.creator = OverflowOn(page.page()).creator;
    const Result<Visibility::Stamps> stamps = visibility.StampsOf(made);
    return stamps.ok() ? Result<bool>(IsCommitStamp(stamps.value().creator)) : stamps.status();
  }
  bool all = page.header().kind == PageKind::kTable;
  for (SlotNumber slot = 1; all && slot <= SlotCount(page.page()); ++slot) {
    if (const std::string_view bytes = VersionAt(page.page(), slot); !bytes.empty()) {
      const VersionHeader version = HeaderOfVersion(bytes);
      all = IsCommitStamp(CreatorOf(version)) && (version.remover == 0 || OnlyLocked(version));
    } else {
      all = StateOfSlot(page.page(), slot) != SlotState::kDead;
    }
  }
  return all;
}

// Before a map's first stamp, the bit is part of the room.
void ClearAllBits(PageChange& map) {
  std::string entries(map.page() + kPageHeaderBytes, kMapEntries);
  entries.resize(entries.find_last_not_of('\0') + 1);
  for (char& entry : entries) {
    entry = static_cast<char>(entry & ~kAllVisibleBit);
  }
  map.Write(kPageHeaderBytes, entries);
}

Status SetMark(Storage& storage, PageGuard& map, PageGuard& page, bool marked) {
  Mutation mutation(storage.pages(), 0);
  PageChange& change = mutation.Change(map);
  MapTrailer trailer = TrailerOf(map.page());
  if (trailer.stamp == 0) {
    ClearAllBits(change);
  }
  if (marked) {
    trailer.stamp = std::max(trailer.stamp, storage.shared().scn.load());
  }
  trailer.rows = marked ? trailer.rows + RowsOn(page) : trailer.rows - RowsOn(page);
  change.Put(kMapTrailerOffset, trailer);
  const uint32_t block = page.id().block;
  const int room = MapEntryOf(map.page(), block) & ~kAllVisibleBit;
  change.Put(EntryOffset(block), static_cast<uint8_t>(marked ? room | kAllVisibleBit : room));
  mutation.Change(page).SetFlags(marked ? kPageAllVisible : 0);
  return mutation.Commit().status();
}

Status Hold(Result<PageGuard> fetched, PageGuard& guard) {
  if (!fetched.ok()) {
    return fetched.status();
  }
  guard = std::move(fetched).value();
  return Status::Ok();
}

}  // namespace

Status VisibilityMap::FetchWithMap(uint32_t block, LatchMode mode, PageGuard& map,
                                   PageGuard& page) {
  const Status held =
      Hold(storage_.pages().Fetch({segment_, SegmentSpace::MapOf(block)}, mode), map);
  return held.ok() ? Hold(storage_.pages().Fetch({segment_, block}, mode), page) : held;
}

Result<PageGuard> VisibilityMap::FetchForChange(uint32_t block) {
  Result<PageGuard> page = storage_.pages().Fetch({segment_, block}, LatchMode::kExclusive);
  if (!page.ok() || !IsFlagged(page.value())) {
    return page;
  }
  page.value().Release();
  PageGuard map;
  Status status = FetchWithMap(block, LatchMode::kExclusive, map, page.value());
  if (status.ok() && IsFlagged(page.value())) {
    status = SetMark(storage_, map, page.value(), false);
  }
  return status.ok() ? std::move(page) : status;
}

Status VisibilityMap::FetchForChange(uint32_t one, uint32_t other, std::span<PageGuard, 2> guards) {
  const auto [low, high] = std::minmax(one, other);
  for (;;) {
    Status status = Hold(FetchForChange(low), guards[0]);
    if (!status.ok() || low == high) {
      return status;
    }
    status = Hold(storage_.pages().Fetch({segment_, high}, LatchMode::kExclusive), guards[1]);
    if (!status.ok() || !IsFlagged(guards[1])) {
      return status;
    }
    guards[1].Release();
    guards[0].Release();
    if (status = FetchForChange(high).status(); !status.ok()) {
      return status;
    }
  }
}

Result<bool> VisibilityMap::Mark(uint32_t block, Visibility& visibility) {
  if (!storage_.shared().visibility_map.load()) {
    return false;
  }
  PageGuard map;
  PageGuard page;
  Status status = FetchWithMap(block, LatchMode::kExclusive, map, page);
  Result<bool> qualifies = status.ok() ? Qualifies(page, visibility) : status;
  if (!qualifies.ok() || !qualifies.value() || IsFlagged(page)) {
    return qualifies;
  }
  status = SetMark(storage_, map, page, true);
  return status.ok() ? qualifies : status;
}

// A snapshot above the stamp sees the rows' commits. It was also taken after VACUUM had cleaned the
// indexes, so its copies of their leaves name no row that is gone.
Result<bool> VisibilityMap::IsAllVisible(uint32_t block, Scn snapshot) {
  const Result<PageGuard> map =
      storage_.pages().Fetch({segment_, SegmentSpace::MapOf(block)}, LatchMode::kShared);
  if (!map.ok()) {
    return map.status();
  }
  return IsMarkedIn(map.value(), block) && TrailerOf(map.value().page()).stamp < snapshot.value();
}

Result<MarkedPages> VisibilityMap::Read(uint32_t map) {
  const Result<PageGuard> guard = storage_.pages().Fetch({segment_, map}, LatchMode::kShared);
  if (!guard.ok()) {
    return guard.status();
  }
  const char* page = guard.value().page();
  const uint8_t mask = VisibilityMask(page);
  MarkedPages marked = {{}, TrailerOf(page).rows};
  for (uint32_t i = 0; i < kMapEntries; ++i) {
    marked.entries[i] = (page[kPageHeaderBytes + i] & mask) != 0;
  }
  return marked;
}

Result<bool> VisibilityMap::Verify(uint32_t block, Visibility& visibility) {
  PageGuard map;
  PageGuard page;
  if (Status fetched = FetchWithMap(block, LatchMode::kShared, map, page); !fetched.ok()) {
    return fetched;
  }
  if (IsMarkedIn(map, block) != IsFlagged(page)) {
    return false;
  }
  return IsFlagged(page) ? Qualifies(page, visibility) : true;
}

}  // namespace pgquorum::fusion
