// Pages that come in before a scan asks for them: one request for their grants, one read of the
// disk.
#include <algorithm>
#include <array>
#include <cstring>

#include "cachefusion/storage/cache.h"
#include "cachefusion/storage/frame_state.h"

#include "base/pure.h"

namespace pgquorum::fusion {

uint32_t AscendingRun::StepTo(uint32_t block) {
  // At least a third of what is read in a run is used.
  constexpr uint32_t kLongestStep = 3;
  length = block > last && block - last <= kLongestStep ? length + 1 : 0;
  last = block;
  return std::max(length, 1U);
}

uint32_t Cache::PagesAhead(PageId first, const ForwardScan& forward) const {
  uint32_t left = forward.end > first.block ? forward.end - first.block : 0;
  return std::min({left, memory_.frame_count / 16, kReadAhead});
}

// Before the disk is read: a page that somebody changes, writes and gives up meanwhile would come
// back as it was.
bool Cache::LatchIfEmpty(uint32_t frame) {
  if (!latches_.TryAcquire(kFrameLatches + frame, LatchMode::kExclusive)) {
    return false;
  }
  // The mode first: the service fills a frame before it gives it one.
  const CacheFrame& f = memory_.frames[frame];
  const bool granted = interconnect_ != nullptr ? f.mode.load() != 0 : Grant(frame).ok();
  if (granted && (f.state.load() & frame_state::kValid) == 0) {
    return true;
  }
  latches_.Release(kFrameLatches + frame);
  return false;
}

void Cache::LoadRun(std::span<const uint32_t> frames) {
  if (frames.empty()) {
    return;
  }
  NoticeRemovals();
  PageRoom* pages = RoomForBatch(frames.size());
  const Result<uint32_t> read =
      segments_.ReadRun(IdOf(frames[0]), static_cast<uint32_t>(frames.size()), pages[0].bytes);
  for (std::size_t i = 0; i < frames.size(); ++i) {
    const char* page = pages[i].bytes;
    if (read.ok() && i < read.value() && CheckPage(page, IdOf(frames[i])) != PageCheck::kDamaged) {
      // A process's first read of shared memory maps the neighbours too; a first write does not.
      (void)*static_cast<const volatile char*>(PageOf(frames[i]));
      std::memcpy(PageOf(frames[i]), page, kPageBytes);
      memory_.frames[frames[i]].state.fetch_or(frame_state::kValid, std::memory_order_acq_rel);
    }
    latches_.Release(kFrameLatches + frames[i]);
  }
}

void Cache::ReadAhead(PageId first, ForwardScan& forward, ScanFrames* scan) {
  if (first.block >= forward.ahead_from && first.block < forward.ahead_to) {
    return;
  }
  std::array<uint32_t, kReadAhead> pinned;
  uint32_t count = 0;
  for (PageId id = first; count < PagesAhead(first, forward) && !HasGranted(id); ++id.block) {
    const Result<uint32_t> frame = PinPage(id, scan, 0);
    if (!frame.ok()) {
      break;
    }
    pinned[count++] = frame.value();
  }
  forward.ahead_from = first.block;
  forward.ahead_to = first.block + std::max(count, 1U);
  const std::span<const uint32_t> frames(pinned.data(), count);
  const auto lacks_mode = [this](uint32_t frame) { return memory_.frames[frame].mode.load() == 0; };
  if (interconnect_ != nullptr && std::ranges::count_if(frames, lacks_mode) > 1) {
    (void)interconnect_->RequestRun(first, count, forward.mode);
  }
  for (uint32_t begin = 0, end = 0; begin < count; begin = ++end) {
    while (end < count && LatchIfEmpty(frames[end])) {
      ++end;
    }
    LoadRun(frames.subspan(begin, end - begin));
  }
  for (const uint32_t frame : frames) {
    if ((memory_.frames[frame].state.load() & frame_state::kValid) != 0) {
      memory_.shared->read_ahead.fetch_add(1, std::memory_order_relaxed);
    }
    Unpin(frame);
  }
}

}  // namespace pgquorum::fusion
