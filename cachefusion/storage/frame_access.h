// The cache's frames as the block service uses them: it gives them their mode and bytes, and takes
// both away. It never waits for a page's latch. Every frame passed in is pinned by the caller.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cachefusion/storage/storage.h"

namespace pgquorum::fusion {

class FrameAccess {
 public:
  explicit FrameAccess(Storage& storage) : storage_(storage), cache_(storage.pages()) {}

  // A page that is not present loses its retained grant.
  std::optional<uint32_t> PinIfPresent(PageId page);
  // Whether it has a frame with a mode.
  bool IsGranted(PageId page) { return cache_.HasGranted(page); }
  // All that have a frame throughout the call, and perhaps others.
  std::vector<PageId> Pages() const;
  // False: it has a frame, which may be newer than the disk or waiting for a grant.
  bool RetainIfAbsent(PageId page, BlockMode mode);
  RetainedGrants& retained() { return cache_.retained_; }
  // False of a frame with a mode: the disk has its version.
  bool IsLoaded(uint32_t frame) const;
  // Takes a frame if the page has none.
  Result<uint32_t> Pin(PageId page) { return cache_.PinPage(page, nullptr, 0); }
  void Unpin(uint32_t frame) { cache_.Unpin(frame); }
  uint32_t frame_count() const { return cache_.memory_.frame_count; }

  BlockMode ModeOf(uint32_t frame) const;
  // The mode must not be lower than it is.
  void Raise(uint32_t frame, BlockMode mode);
  // Of a frame without a mode. No bytes: the disk is current, and the first user reads it.
  void Fill(uint32_t frame, std::string_view bytes);
  // The duty to write is here. `from`: of own changes that the disk lacks, if there are any.
  void MarkDirty(uint32_t frame, RedoAddress from = {});
  std::atomic<uint32_t>& Grantees(uint32_t frame) { return At(frame).grantees; }

  // While it is set, new users go to the block service, and leaving ones wake it.
  void SetDemanded(uint32_t frame, bool demanded);
  bool IsDemanded(uint32_t frame) const;

  enum class Obstacle : uint8_t { kNone, kInUse, kRedoNotDurable, kDirty };
  struct Image {
    std::string bytes;  // empty: never read, so the disk is current
    Psn psn;
    RedoAddress dirty_from;  // 0: clean
  };
  // Copies the page of a demanded frame and lowers its mode to at most `keep`, unless something is
  // in the way. A dirty page that loses its mode holds the checkpoint back from then on
  // (StorageShared::past_images_from).
  Obstacle Surrender(uint32_t frame, BlockMode keep, bool must_be_clean, Image& image);
  // Writes those of the frames that are dirty and not in use.
  Status Write(const std::vector<uint32_t>& frames);

 private:
  CacheFrame& At(uint32_t frame) const { return cache_.memory_.frames[frame]; }
  Obstacle ObstacleOf(uint32_t frame, BlockMode keep, bool must_be_clean) const;

  Storage& storage_;
  Cache& cache_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
