#include "cachefusion/table/segment_space.h"

#include <algorithm>
#include <cstring>
#include <vector>

#include "base/storage/errors.h"
#include "cachefusion/page/table_page.h"
#include "cachefusion/storage/damage.h"
#include "cachefusion/table/map_page.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

// The header page's content.
constexpr std::size_t kBlocksOffset = kPageHeaderBytes;
constexpr std::size_t kAllVisibleOffset = kBlocksOffset + sizeof(uint32_t);

static_assert(kMaxBlocksAdded + 3 <= kMaxRedoPages);

// Rounded down: what the map promises is there.
uint8_t UnitsOf(std::size_t room) {
  return static_cast<uint8_t>(std::min<std::size_t>(room / kRoomUnit, UINT8_MAX));
}

// The block's entry with another room.
uint8_t WithRoom(const char* map, uint32_t block, std::size_t room) {
  const uint8_t kept = VisibilityMask(map);
  return static_cast<uint8_t>((UnitsOf(room) & ~kept) | (MapEntryOf(map, block) & kept));
}

uint32_t BlocksOn(const PageGuard& header) {
  uint32_t blocks = 0;
  std::memcpy(&blocks, header.page() + kBlocksOffset, sizeof(blocks));
  return blocks;
}

}  // namespace

Status SegmentSpace::Create() {
  Result<PageGuard> header = storage_.pages().Fetch({segment_, 0}, LatchMode::kExclusive);
  if (!header.ok()) {
    return header.status();
  }
  if (header.value().formatted()) {
    return Status::Error(kErrForeignStorage, "fusion segment exists already");
  }
  Result<PageGuard> map = storage_.pages().Fetch({segment_, 1}, LatchMode::kExclusive);
  if (!map.ok()) {
    return map.status();
  }
  Mutation mutation(storage_.pages(), 0);
  PageChange& change = mutation.Change(header.value());
  change.Format(PageKind::kSegmentHeader);
  change.Put(kBlocksOffset, uint32_t{2});
  mutation.Change(map.value()).Format(PageKind::kFreeSpace);
  return mutation.Commit().status();
}

Result<bool> SegmentSpace::Exists() {
  const Result<PageGuard> header = storage_.pages().Fetch({segment_, 0}, LatchMode::kShared);
  return header.ok() ? Result<bool>(header.value().formatted()) : header.status();
}

Result<uint32_t> SegmentSpace::Blocks() {
  Result<PageGuard> header = Fetch(0, LatchMode::kShared);
  return header.ok() ? Result<uint32_t>(BlocksOn(header.value())) : header.status();
}

Result<PageGuard> SegmentSpace::Fetch(uint32_t block, LatchMode mode, ScanFrames* scan) {
  Result<PageGuard> page = storage_.pages().Fetch({segment_, block}, mode, scan);
  if (!page.ok() || page.value().formatted()) {
    return page;
  }
  if (block == 0) {
    return LostPage({segment_, 0});
  }
  // Once more under the header's latch, so that the segment neither grows nor shrinks meanwhile.
  page.value().Release();
  const Result<PageGuard> header = storage_.pages().Fetch({segment_, 0}, LatchMode::kShared);
  page = header.ok() ? storage_.pages().Fetch({segment_, block}, mode, scan) : header.status();
  if (page.ok() && !page.value().formatted() &&
      (!header.value().formatted() || block < BlocksOn(header.value()))) {
    return LostPage({segment_, block});
  }
  return page;
}

Result<uint32_t> SegmentSpace::AllVisibleBlocks() {
  Result<PageGuard> header = storage_.pages().Fetch({segment_, 0}, LatchMode::kShared);
  if (!header.ok()) {
    return header.status();
  }
  uint32_t blocks = 0;
  std::memcpy(&blocks, header.value().page() + kAllVisibleOffset, sizeof(blocks));
  return blocks;
}

Status SegmentSpace::NoteAllVisibleBlocks(uint32_t blocks) {
  if (Result<uint32_t> before = AllVisibleBlocks(); !before.ok() || before.value() == blocks) {
    return before.status();
  }
  Result<PageGuard> header = storage_.pages().Fetch({segment_, 0}, LatchMode::kExclusive);
  if (!header.ok()) {
    return header.status();
  }
  Mutation mutation(storage_.pages(), 0);
  mutation.Change(header.value()).Put(kAllVisibleOffset, blocks);
  return mutation.Commit().status();
}

Result<std::optional<uint32_t>> SegmentSpace::FindInMap(std::size_t bytes, uint32_t near) {
  uint32_t map = MapOf(near);
  Result<PageGuard> guard = storage_.pages().Fetch({segment_, map}, LatchMode::kShared);
  if (!guard.ok()) {
    return guard.status();
  }
  if (guard.value().header().kind != PageKind::kFreeSpace) {
    return std::optional<uint32_t>();
  }
  // Rounded up: the room is at least what is needed.
  auto units =
      static_cast<uint8_t>(std::min<std::size_t>((bytes + kRoomUnit - 1) / kRoomUnit, UINT8_MAX));
  const auto* entries = reinterpret_cast<const uint8_t*>(guard.value().page() + kPageHeaderBytes);
  uint32_t start = near == map ? 0 : near - map - 1;
  const auto fits = [units, mask = VisibilityMask(guard.value().page())](uint8_t entry) {
    return (entry & ~mask) >= units;
  };
  for (const auto& [from, to] : {std::pair(start, kMapEntries), std::pair(0U, start)}) {
    if (const uint8_t* found = std::find_if(entries + from, entries + to, fits);
        found != entries + to) {
      return std::optional(map + 1 + static_cast<uint32_t>(found - entries));
    }
  }
  return std::optional<uint32_t>();
}

Result<std::optional<uint32_t>> SegmentSpace::Find(std::size_t bytes, uint32_t near,
                                                   uint32_t& rotating) {
  Result<uint32_t> blocks = Blocks();
  if (!blocks.ok()) {
    return blocks.status();
  }
  near = near < 2 || near >= blocks.value() ? 2 : near;
  Result<std::optional<uint32_t>> found = FindInMap(bytes, near);
  if (!found.ok() || found.value()) {
    return found;
  }
  uint32_t maps = (blocks.value() - 2) / (kMapEntries + 1) + 1;
  rotating = (rotating + 1) % maps;
  uint32_t other = 1 + rotating * (kMapEntries + 1);
  return other == MapOf(near) ? found : FindInMap(bytes, other);
}

Status SegmentSpace::Note(uint32_t block, std::size_t room) {
  PageId map{segment_, MapOf(block)};
  {
    Result<PageGuard> guard = storage_.pages().Fetch(map, LatchMode::kShared);
    if (!guard.ok()) {
      return guard.status();
    }
    if (MapEntryOf(guard.value().page(), block) == WithRoom(guard.value().page(), block, room)) {
      return Status::Ok();
    }
  }
  Result<PageGuard> guard = storage_.pages().Fetch(map, LatchMode::kExclusive);
  if (!guard.ok() || guard.value().header().kind != PageKind::kFreeSpace) {
    return guard.status();
  }
  Mutation mutation(storage_.pages(), 0);
  mutation.Change(guard.value())
      .Put(EntryOffset(block), WithRoom(guard.value().page(), block, room));
  return mutation.Commit().status();
}

Result<std::vector<PageGuard>> SegmentSpace::FetchWithMap(uint32_t first, uint32_t end) {
  // Before the map is latched. Nobody who holds one of these waits for the header.
  ForwardScan extent = {.end = end, .mode = BlockMode::kExclusive};
  storage_.pages().ReadAhead({segment_, first}, extent, nullptr);
  std::vector<PageGuard> guards;  // the map first: ascending, as the latch order demands
  for (uint32_t block = MapOf(first); block < end; block = block < first ? first : block + 1) {
    Result<PageGuard> guard = storage_.pages().Fetch({segment_, block}, LatchMode::kExclusive);
    if (!guard.ok()) {
      return guard.status();
    }
    guards.push_back(std::move(guard).value());
  }
  return guards;
}

Result<uint32_t> SegmentSpace::Extend() {
  Result<PageGuard> header = storage_.pages().Fetch({segment_, 0}, LatchMode::kExclusive);
  if (!header.ok()) {
    return header.status();
  }
  uint32_t blocks = BlocksOn(header.value());
  if (blocks == 0) {
    return LostPage({segment_, 0});
  }
  uint32_t first = HoldsRows(blocks) ? blocks : blocks + 1;
  if (first > UINT32_MAX - 2 * kMaxBlocksAdded) {
    return Status::Error("54000", "fusion table has reached its largest size");
  }
  // Not beyond the map that the first of them belongs to: all are new in one record.
  uint32_t add = std::clamp<uint32_t>(blocks / 8, 1, kMaxBlocksAdded);
  add = std::min(add, MapOf(first) + kMapEntries + 1 - first);
  Result<std::vector<PageGuard>> fetched = FetchWithMap(first, first + add);
  if (!fetched.ok()) {
    return fetched.status();
  }
  std::vector<PageGuard>& guards = fetched.value();
  Mutation mutation(storage_.pages(), 0);
  PageChange& map = mutation.Change(guards[0]);
  if (guards[0].header().kind != PageKind::kFreeSpace) {
    map.Format(PageKind::kFreeSpace);
  }
  for (std::size_t i = 1; i < guards.size(); ++i) {
    PageChange& change = mutation.Change(guards[i]);
    change.Format(PageKind::kTable);
    // The first is the caller's, who fills it; the others are for everybody.
    const uint32_t block = guards[i].id().block;
    map.Put(EntryOffset(block), WithRoom(map.page(), block, i == 1 ? 0 : RoomFor(change.page())));
  }
  mutation.Change(header.value()).Put(kBlocksOffset, first + add);
  Status status = mutation.Commit().status();
  return status.ok() ? Result<uint32_t>(first) : status;
}

Result<bool> SegmentSpace::Shrink() {
  Result<PageGuard> header = storage_.pages().Fetch({segment_, 0}, LatchMode::kExclusive);
  if (!header.ok() || BlocksOn(header.value()) <= 2) {
    return header.ok() ? Result<bool>(false) : header.status();
  }
  const uint32_t before = BlocksOn(header.value());
  const uint32_t map = MapOf(before - 1);
  Result<std::vector<PageGuard>> fetched =
      FetchWithMap(before - std::min(kMaxBlocksAdded, before - map - 1), before);
  if (!fetched.ok()) {
    return fetched.status();
  }
  std::vector<PageGuard>& guards = fetched.value();
  Mutation mutation(storage_.pages(), 0);
  uint32_t blocks = before;
  for (std::size_t i = guards.size() - 1;
       i > 0 && guards[i].header().kind == PageKind::kTable && HoldsNoVersion(guards[i].page());
       --i) {
    mutation.Change(guards[i]).Format(PageKind::kReleased);
    mutation.Change(guards[0]).Put(EntryOffset(--blocks), uint8_t{0});
  }
  if (blocks == before) {
    return false;
  }
  if (blocks == map + 1 && map != 1) {
    mutation.Change(guards[0]).Format(PageKind::kReleased);
    --blocks;
  }
  mutation.Change(header.value()).Put(kBlocksOffset, blocks);
  Status status = mutation.Commit().status();
  return status.ok() ? Result<bool>(true) : status;
}

// A page that is cut off begins again with version 0, so no recovery may meet its older redo. The
// header's last change is not older than that of any page behind the end.
Status SegmentSpace::CutFiles(uint32_t least, uint64_t oldest_unresolved) {
  storage_.pages().NoticeRemovals();
  Result<uint32_t> blocks = Blocks();
  Result<uint32_t> stored = blocks.ok() ? storage_.segments().Blocks(segment_) : blocks;
  if (!stored.ok() || stored.value() < uint64_t{blocks.value()} + least ||
      storage_.interconnect() != nullptr) {
    return stored.status();
  }
  if (Status written = storage_.Checkpoint(oldest_unresolved); !written.ok()) {
    return written;
  }
  LatchHold no_backup_begins(storage_.latches(), kCheckpointLatch, LatchMode::kShared);
  Result<PageGuard> header = storage_.pages().Fetch({segment_, 0}, LatchMode::kShared);
  if (!header.ok()) {
    return header.status();
  }
  const PageHeader& last = header.value().header();
  const bool needs_redo = last.redo_incarnation == storage_.redo().incarnation().value() &&
                          last.redo_address > storage_.shared().checkpoint.load();
  return needs_redo || storage_.shared().redo_held.load() != 0
             ? Status::Ok()
             : storage_.CutSegment(segment_, BlocksOn(header.value()));
}

}  // namespace pgquorum::fusion
