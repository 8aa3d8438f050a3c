#include "cachefusion/storage/frame_access.h"

#include <algorithm>
#include <cstring>
#include <memory>

#include "base/check.h"
#include "cachefusion/storage/frame_state.h"

#include "base/pure.h"

namespace pgquorum::fusion {

std::optional<uint32_t> FrameAccess::PinIfPresent(PageId page) {
  const LatchHold hold(storage_.latches(), Cache::PartitionOf(page), LatchMode::kExclusive);
  if (const uint32_t frame = cache_.FindAndPin(page, 0); frame != frame_state::kNoFrame) {
    return frame;
  }
  retained().Take(page);
  return std::nullopt;
}

// By the chains, whose latch awaits a frame that has taken its grant and is not linked yet.
std::vector<PageId> FrameAccess::Pages() const {
  std::vector<PageId> pages;
  for (uint32_t partition = 0; partition < kPartitions; ++partition) {
    const LatchHold hold(storage_.latches(), kPartitionLatches + partition, LatchMode::kShared);
    for (uint32_t chain = partition; chain < frame_count(); chain += kPartitions) {
      for (uint32_t at = cache_.memory_.heads[chain]; at != 0; at = At(at - 1).next) {
        pages.push_back(cache_.IdOf(at - 1));
      }
    }
  }
  return pages;
}

bool FrameAccess::RetainIfAbsent(PageId page, BlockMode mode) {
  const LatchHold hold(storage_.latches(), Cache::PartitionOf(page), LatchMode::kShared);
  const bool absent = cache_.Find(page) == frame_state::kNoFrame;
  if (absent) {
    retained().Keep(page, mode);
  }
  return absent;
}

bool FrameAccess::IsLoaded(uint32_t frame) const {
  return (At(frame).state.load() & frame_state::kValid) != 0;
}

BlockMode FrameAccess::ModeOf(uint32_t frame) const {
  return static_cast<BlockMode>(At(frame).mode.load());
}

void FrameAccess::Raise(uint32_t frame, BlockMode mode) {
  PGQUORUM_CHECK(mode >= ModeOf(frame));
  At(frame).mode.store(static_cast<uint32_t>(mode));
}

// Without a mode nobody looks at the bytes, so this needs no latch.
void FrameAccess::Fill(uint32_t frame, std::string_view bytes) {
  PGQUORUM_CHECK(ModeOf(frame) == BlockMode::kNull);
  if (!bytes.empty()) {
    PGQUORUM_CHECK(bytes.size() == kPageBytes);
    std::memcpy(cache_.PageOf(frame), bytes.data(), kPageBytes);
    At(frame).state.fetch_or(frame_state::kValid | frame_state::kReceived);
  }
}

void FrameAccess::MarkDirty(uint32_t frame, RedoAddress from) {
  PGQUORUM_CHECK((At(frame).state.load() & frame_state::kValid) != 0);
  cache_.MarkDirty(frame);
  if (from) {
    At(frame).dirty_from.store(from.value());
  }
}

bool FrameAccess::IsDemanded(uint32_t frame) const {
  return (At(frame).state.load() & frame_state::kDemanded) != 0;
}

void FrameAccess::SetDemanded(uint32_t frame, bool demanded) {
  if (demanded) {
    At(frame).state.fetch_or(frame_state::kDemanded);
  } else {
    At(frame).state.fetch_and(~frame_state::kDemanded);
  }
}

FrameAccess::Obstacle FrameAccess::ObstacleOf(uint32_t frame, BlockMode keep,
                                              bool must_be_clean) const {
  const uint32_t state = At(frame).state.load();
  // A write under way must land first: it would overwrite what the next owner writes.
  if ((state & frame_state::kWriting) != 0 && (keep == BlockMode::kNull || must_be_clean)) {
    return Obstacle::kInUse;
  }
  if ((state & frame_state::kDirty) == 0) {
    return Obstacle::kNone;
  }
  if (must_be_clean) {
    return Obstacle::kDirty;
  }
  const PageHeader& header = HeaderOf(cache_.PageOf(frame));
  const bool unflushed = header.redo_incarnation == storage_.redo().incarnation().value() &&
                         header.redo_address > storage_.redo().durable().value();
  return unflushed ? Obstacle::kRedoNotDurable : Obstacle::kNone;
}

FrameAccess::Obstacle FrameAccess::Surrender(uint32_t frame, BlockMode keep, bool must_be_clean,
                                             Image& image) {
  CacheFrame& f = At(frame);
  const LatchId latch = kFrameLatches + frame;
  const LatchMode latch_mode =
      keep == BlockMode::kNull ? LatchMode::kExclusive : LatchMode::kShared;
  if (f.grantees.load() != 0 || !storage_.latches().TryAcquire(latch, latch_mode)) {
    return Obstacle::kInUse;
  }
  const Obstacle obstacle = ObstacleOf(frame, keep, must_be_clean);
  if (obstacle == Obstacle::kNone) {
    const uint32_t state = f.state.load();
    const bool valid = (state & frame_state::kValid) != 0;
    image.bytes.assign(cache_.PageOf(frame), valid ? kPageBytes : 0);
    image.psn = Psn(valid ? HeaderOf(cache_.PageOf(frame)).psn : 0);
    image.dirty_from = RedoAddress((state & frame_state::kDirty) != 0 ? f.dirty_from.load() : 0);
    f.mode.store(static_cast<uint32_t>(std::min(ModeOf(frame), keep)));
  }
  if (obstacle == Obstacle::kNone && keep == BlockMode::kNull) {
    std::atomic<uint64_t>& floor = storage_.shared().past_images_from;
    if (image.dirty_from && (floor.load() == 0 || image.dirty_from.value() < floor.load())) {
      floor.store(image.dirty_from.value());
    }
    f.state.fetch_and(~(frame_state::kValid | frame_state::kDirty));
  }
  storage_.latches().Release(latch);
  return obstacle;
}

Status FrameAccess::Write(const std::vector<uint32_t>& frames) {
  const std::size_t batch = std::min(frames.size(), kLongBatchPages);
  const auto pages = std::make_unique_for_overwrite<PageRoom[]>(batch);
  std::vector<Cache::Copy> copies;
  for (std::size_t i = 0; i < batch; ++i) {
    if (cache_.CopyForWrite(frames[i], false, RedoAddress(UINT64_MAX),
                            pages[copies.size()].bytes) == Cache::CopyResult::kCopied) {
      copies.push_back({frames[i], cache_.IdOf(frames[i])});
    }
  }
  return copies.empty() ? Status::Ok() : cache_.WriteCopies(copies, pages.get());
}

}  // namespace pgquorum::fusion
