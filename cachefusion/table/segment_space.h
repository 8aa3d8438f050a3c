// Which blocks a table's segment has, and where there is room.
//
//   block 0      header: how many blocks there are
//   block 1      map: a byte for each of the next kMapEntries blocks, its room in units of 32 bytes
//   blocks 2 …   rows; after kMapEntries of them the next map, and so on
//
// The room is a hint that may be wrong in both directions; whoever finds it wrong corrects it. Its
// changes go through the redo like all others, so a recovered map is as good as it was.
#pragma once

#include <cstdint>
#include <optional>

#include "base/status.h"
#include "cachefusion/storage/storage.h"

namespace pgquorum::fusion {

inline constexpr uint32_t kMapEntries = 8000;
inline constexpr std::size_t kRoomUnit = 32;
// Blocks are added in steps, so that the header is seldom changed; at most kMaxRedoPages - 3.
inline constexpr uint32_t kMaxBlocksAdded = 16;

class SegmentSpace {
 public:
  SegmentSpace(Storage& storage, uint64_t segment) : storage_(storage), segment_(segment) {}

  // Makes the segment: header and first map. It must not exist: kErrForeignStorage.
  Status Create();
  Result<bool> Exists();
  // With header and maps. kErrDamaged when the segment does not exist.
  Result<uint32_t> Blocks();
  // Cache::Fetch() for whoever reads rows. A block gets its first version together with its place
  // in the header, so one before the end that was never formatted is lost: kErrDamaged. The caller
  // holds no latch.
  Result<PageGuard> Fetch(uint32_t block, LatchMode mode, ScanFrames* scan = nullptr);
  // For the planner: how many the last vacuum has left all-visible.
  Result<uint32_t> AllVisibleBlocks();
  Status NoteAllVisibleBlocks(uint32_t blocks);
  static bool HoldsRows(uint32_t block) {
    return block != 0 && (block - 1) % (kMapEntries + 1) != 0;
  }
  static uint32_t MapOf(uint32_t block) {
    return 1 + (block - 1) / (kMapEntries + 1) * (kMapEntries + 1);
  }

  // A row's block as users see it: counted without header and maps, from 0 on.
  static constexpr uint32_t ShownOf(uint32_t block) {
    return block - 2 - (block - 1) / (kMapEntries + 1);
  }
  static constexpr uint32_t BlockOf(uint32_t shown) { return shown + 2 + shown / kMapEntries; }
  // How many of the first `blocks` hold rows.
  static constexpr uint32_t ShownIn(uint32_t blocks) {
    return blocks < 2 ? 0 : blocks - 2 - (blocks - 2) / (kMapEntries + 1);
  }

  // A block that probably has room for `bytes`, looked for from `near` on in its map and then in
  // the map of `rotating`, which is moved on. No latch may be held by the caller.
  Result<std::optional<uint32_t>> Find(std::size_t bytes, uint32_t near, uint32_t& rotating);
  // The map says from now on what room the block has. The caller holds no latch.
  Status Note(uint32_t block, std::size_t room);
  // Adds empty blocks, more the larger the segment is; the first of them. The caller holds no
  // latch.
  Result<uint32_t> Extend();
  // Takes some empty blocks off the end; false when there are none. Whoever still has their numbers
  // finds pages without rows, so nobody has to be locked out. The caller holds no latch.
  Result<bool> Shrink();
  // Cuts the files behind the last block if they are longer by `least` blocks. It may take a
  // checkpoint. It does nothing among several instances, or during a backup.
  Status CutFiles(uint32_t least, uint64_t oldest_unresolved);

 private:
  // Exclusively: their one map, and the blocks from `first` to before `end`.
  Result<std::vector<PageGuard>> FetchWithMap(uint32_t first, uint32_t end);
  Result<std::optional<uint32_t>> FindInMap(std::size_t bytes, uint32_t near);

  Storage& storage_;
  uint64_t segment_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
