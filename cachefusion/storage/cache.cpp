#include "cachefusion/storage/cache.h"

#include <algorithm>
#include <cstring>

#include "base/check.h"
#include "base/storage/errors.h"
#include "cachefusion/storage/damage.h"
#include "cachefusion/storage/frame_state.h"

#include "base/pure.h"

namespace pgquorum::fusion {

using namespace frame_state;  // lint: allow(using) the bits of CacheFrame::state, used on every
                              // line

Cache::Cache(CacheMemory memory, SegmentStore& segments, DoubleWrite& double_write, RedoLog& redo,
             RedoShared& redo_shared, Latches& latches)
    : memory_(memory),
      segments_(segments),
      double_write_(double_write),
      redo_(redo),
      redo_shared_(redo_shared),
      latches_(latches),
      retained_(memory.shared->retained, memory.retained, latches) {}

LatchId Cache::PartitionOf(PageId id) {
  return kPartitionLatches + static_cast<LatchId>(std::hash<PageId>{}(id) % kPartitions);
}

uint32_t& Cache::HeadOf(PageId id) {
  // A multiple of the partitions, so that a chain belongs to one of them.
  std::size_t chains = memory_.frame_count / kPartitions * kPartitions;
  return memory_.heads[std::hash<PageId>{}(id) % chains];
}

uint32_t Cache::Find(PageId id) {
  uint32_t at = HeadOf(id);
  if (at != 0) {
    // Mostly it is the first. Then the cache misses of frame, header and special space overlap.
    __builtin_prefetch(PageOf(at - 1));
    __builtin_prefetch(PageOf(at - 1) + kPageBytes - 1);
  }
  while (at != 0 && IdOf(at - 1) != id) {
    at = memory_.frames[at - 1].next;
  }
  return at != 0 ? at - 1 : kNoFrame;
}

uint32_t Cache::FindAndPin(PageId id, uint32_t usage) {
  uint32_t found = Find(id);
  if (found == kNoFrame) {
    return kNoFrame;
  }
  CacheFrame& frame = memory_.frames[found];
  uint32_t state = frame.state.load(std::memory_order_relaxed);
  uint32_t next;
  do {
    next = state + kOnePin;
    if (UsageOf(state) < kMaxUsage) {
      next += usage;
    }
  } while (!frame.state.compare_exchange_weak(state, next, std::memory_order_acq_rel));
  return found;
}

void Cache::Unlink(uint32_t frame) {
  uint32_t* link = &HeadOf(IdOf(frame));
  while (*link != frame + 1) {
    PGQUORUM_CHECK(*link != 0);
    link = &memory_.frames[*link - 1].next;
  }
  *link = memory_.frames[frame].next;
}

void Cache::Unpin(uint32_t frame) {
  uint32_t before = memory_.frames[frame].state.fetch_sub(kOnePin, std::memory_order_acq_rel);
  PGQUORUM_CHECK(PinsOf(before) > 0);
  if ((before & kDemanded) != 0) {
    interconnect_->WakeService();
  }
}

bool Cache::Evict(uint32_t frame) {
  CacheFrame& f = memory_.frames[frame];
  uint32_t state = f.state.load(std::memory_order_acquire);
  if (!Idle(state) || !f.state.compare_exchange_strong(state, state + kOnePin)) {
    return false;
  }
  if ((state & kLinked) == 0) {
    return true;
  }
  LatchHold hold(latches_, PartitionOf(IdOf(frame)), LatchMode::kExclusive);
  state = f.state.load(std::memory_order_acquire);
  // New pins come through the map, so from here on nobody can appear.
  if (PinsOf(state) != 1 || (state & (kDirty | kWriting)) != 0) {
    Unpin(frame);
    return false;
  }
  Unlink(frame);
  f.state.store(kOnePin, std::memory_order_release);
  const auto mode = static_cast<BlockMode>(f.mode.exchange(0));
  memory_.shared->evictions.fetch_add(1, std::memory_order_relaxed);
  if (mode != BlockMode::kNull) {
    memory_.shared->gate.Returned();
    if (interconnect_ != nullptr && (mode == BlockMode::kExclusive || (state & kReceived) == 0)) {
      retained_.Keep(IdOf(frame), mode);
    }
  }
  return true;
}

Result<uint32_t> Cache::TakeFrame() {
  // Enough turns to wear every usage count down.
  uint64_t tries = uint64_t{memory_.frame_count} * (kMaxUsage + 2);
  bool writing = false;
  for (uint64_t i = 0; i < tries; ++i) {
    auto at = static_cast<uint32_t>(memory_.shared->hand.fetch_add(1, std::memory_order_relaxed) %
                                    memory_.frame_count);
    CacheFrame& frame = memory_.frames[at];
    uint32_t state = frame.state.load(std::memory_order_acquire);
    if ((state & kWriting) != 0) {
      writing = true;
    } else if (PinsOf(state) != 0) {
      continue;
    } else if (UsageOf(state) > 0) {
      frame.state.compare_exchange_strong(state, state - kOneUsage);
    } else {
      if ((state & kDirty) != 0) {
        Result<Written> written = WriteNext(at, 4 * kEvictionBatch, kEvictionBatch);
        if (!written.ok()) {
          return written.status();
        }
        memory_.shared->written_by_demand.fetch_add(written.value().pages,
                                                    std::memory_order_relaxed);
      }
      if (Evict(at)) {
        return at;
      }
    }
    if (i + 1 == tries && writing) {
      // What others write will be free when they are done; they wait for nobody meanwhile.
      LatchHold wait(latches_, kDoubleWriteLatch, LatchMode::kExclusive);
      writing = false;
      i = 0;
    }
  }
  return Status::Error("53200", "all pages of the fusion cache are in use")
      .WithHint("Increase pgquorum.fusion_cache.");
}

Result<uint32_t> Cache::TakeFrame(ScanFrames& scan) {
  uint32_t& mine = scan.frames[scan.next];
  scan.next = (scan.next + 1) % ScanFrames::kCount;
  // Not when somebody else has used the page since, or has changed it.
  if (mine != 0 && Evict(mine - 1)) {
    return mine - 1;
  }
  Result<uint32_t> taken = TakeFrame();
  mine = taken.ok() ? taken.value() + 1 : 0;
  return taken;
}

Result<uint32_t> Cache::PinPage(PageId id, ScanFrames* scan, uint32_t usage) {
  LatchId partition = PartitionOf(id);
  {
    LatchHold hold(latches_, partition, LatchMode::kShared);
    uint32_t found = FindAndPin(id, usage);
    if (found != kNoFrame) {
      if (++hits_ == kHitsAtOnce) {  // one line of memory for all processes would be a busy one
        memory_.shared->hits.fetch_add(hits_, std::memory_order_relaxed);
        hits_ = 0;
      }
      return found;
    }
  }
  memory_.shared->misses.fetch_add(1, std::memory_order_relaxed);
  Result<uint32_t> taken = scan == nullptr ? TakeFrame() : TakeFrame(*scan);
  if (!taken.ok()) {
    return taken;
  }
  CacheFrame& frame = memory_.frames[taken.value()];
  LatchHold hold(latches_, partition, LatchMode::kExclusive);
  uint32_t found = FindAndPin(id, usage);
  if (found != kNoFrame) {
    frame.state.store(0, std::memory_order_release);
    return found;
  }
  frame.segment.store(id.segment, std::memory_order_relaxed);
  frame.block.store(id.block, std::memory_order_relaxed);
  if (interconnect_ != nullptr) {
    frame.mode.store(static_cast<uint32_t>(retained_.Take(id)));
  }
  frame.next = HeadOf(id);
  HeadOf(id) = taken.value() + 1;
  frame.state.store(kLinked | kOnePin | usage, std::memory_order_release);
  return taken;
}

Status Cache::Grant(uint32_t frame) {
  CacheFrame& f = memory_.frames[frame];
  if (f.mode.load() == 0) {
    GateGrant grant = memory_.shared->gate.Ask(BlockMode::kExclusive);
    if (grant.answer != GateAnswer::kGranted) {
      return Status::Error(kErrStorageClosed, "fusion storage is not open")
          .WithHint("It opens when its recovery has finished; the server's log tells.");
    }
    f.epoch.store(grant.epoch.value());
    f.mode.store(static_cast<uint32_t>(grant.mode));
  }
  return Status::Ok();
}

Status Cache::Load(uint32_t frame) {
  CacheFrame& f = memory_.frames[frame];
  Status granted = Grant(frame);
  if (!granted.ok()) {
    return granted;
  }
  NoticeRemovals();
  Result<PageCheck> check = segments_.Read(IdOf(frame), PageOf(frame));
  if (!check.ok()) {
    return check.status();
  }
  if (check.value() == PageCheck::kDamaged) {
    return DamagedPage(IdOf(frame));
  }
  f.state.fetch_or(kValid, std::memory_order_acq_rel);
  return Status::Ok();
}

Status Cache::LatchPage(uint32_t frame, LatchMode mode) {
  std::atomic<uint32_t>& state = memory_.frames[frame].state;
  LatchId latch = kFrameLatches + frame;
  latches_.Acquire(latch, mode);
  if ((state.load(std::memory_order_acquire) & kValid) != 0) {
    return Status::Ok();
  }
  if (mode == LatchMode::kShared) {
    latches_.Release(latch);
    latches_.Acquire(latch, LatchMode::kExclusive);
  }
  if ((state.load(std::memory_order_acquire) & kValid) == 0) {
    Status loaded = Load(frame);
    if (!loaded.ok()) {
      latches_.Release(latch);
      return loaded;
    }
  }
  if (mode == LatchMode::kShared) {
    latches_.Release(latch);
    latches_.Acquire(latch, LatchMode::kShared);  // pinned, so it stays valid
  }
  return Status::Ok();
}

// The block service lowers a frame's mode only under its latch, and not before its grantees have
// had their turn. A page that was granted from disk is read by its first user.
Status Cache::LatchGranted(uint32_t frame, LatchMode mode) {
  CacheFrame& f = memory_.frames[frame];
  const LatchId latch = kFrameLatches + frame;
  const BlockMode wanted = mode == LatchMode::kShared ? BlockMode::kShared : BlockMode::kExclusive;
  for (bool grantee = false;;) {
    latches_.Acquire(latch, mode);
    const bool usable = f.mode.load() >= static_cast<uint32_t>(wanted) &&
                        (grantee || (f.state.load() & kDemanded) == 0);
    if (usable && (f.state.load() & kValid) != 0) {
      if (grantee) {
        f.grantees.fetch_sub(1);
      }
      return Status::Ok();
    }
    latches_.Release(latch);
    Status status = Status::Ok();
    if (usable) {
      LatchHold hold(latches_, latch, LatchMode::kExclusive);
      if (f.mode.load() != 0 && (f.state.load() & kValid) == 0) {
        status = Load(frame);
      }
    }
    if (grantee && (!usable || !status.ok())) {
      f.grantees.fetch_sub(1);
    }
    if (!usable) {
      status = interconnect_->RequestPage(IdOf(frame), wanted);
      grantee = true;
    }
    if (!status.ok()) {
      return status;
    }
  }
}

Result<PageGuard> Cache::Fetch(PageId id, LatchMode mode, ScanFrames* scan) {
  ++fetches_;
  Result<uint32_t> frame = PinPage(id, scan, scan == nullptr ? kOneUsage : 0);
  if (!frame.ok()) {
    return frame.status();
  }
  Status latched =
      interconnect_ == nullptr ? LatchPage(frame.value(), mode) : LatchGranted(frame.value(), mode);
  if (!latched.ok()) {
    Unpin(frame.value());
    return latched;
  }
  return PageGuard(this, frame.value(), mode);
}

bool Cache::HasGranted(PageId id) {
  LatchHold hold(latches_, PartitionOf(id), LatchMode::kShared);
  const uint32_t frame = Find(id);
  return frame != kNoFrame && memory_.frames[frame].mode.load() != 0;
}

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
  if (granted && (f.state.load() & kValid) == 0) {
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
      memory_.frames[frames[i]].state.fetch_or(kValid, std::memory_order_acq_rel);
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
    if ((memory_.frames[frame].state.load() & kValid) != 0) {
      memory_.shared->read_ahead.fetch_add(1, std::memory_order_relaxed);
    }
    Unpin(frame);
  }
}

void Cache::NoticeRemovals() {
  uint64_t removals = memory_.shared->removals.load(std::memory_order_acquire);
  if (removals != removals_seen_) {
    segments_.CloseFiles();
    removals_seen_ = removals;
  }
}

void Cache::Forget(uint64_t segment) {
  for (uint32_t i = 0; i < memory_.frame_count;) {
    CacheFrame& frame = memory_.frames[i];
    bool again = false;
    if ((frame.state.load(std::memory_order_acquire) & kLinked) != 0 && frame.segment == segment) {
      PageId id = IdOf(i);
      LatchHold hold(latches_, PartitionOf(id), LatchMode::kExclusive);
      uint32_t state = frame.state.load(std::memory_order_acquire);
      bool ours = (state & kLinked) != 0 && IdOf(i) == id && id.segment == segment;
      again = ours && (PinsOf(state) != 0 || (state & kWriting) != 0 ||
                       !frame.state.compare_exchange_strong(state, kOnePin));
      if (ours && !again) {
        Unlink(i);
        if (frame.mode.exchange(0) != 0) {
          memory_.shared->gate.Returned();
        }
        frame.state.store(0, std::memory_order_release);
      }
    }
    if (again && redo_shared_.broken.load() == 0) {
      // Somebody writes it out; a write lasts as long as this latch is held.
      LatchHold wait(latches_, kDoubleWriteLatch, LatchMode::kExclusive);
    } else {
      ++i;
    }
  }
  if (interconnect_ != nullptr) {
    // An eviction that the loop has missed keeps its grant before it lets go of the partition.
    for (uint32_t partition = 0; partition < kPartitions; ++partition) {
      LatchHold wait(latches_, kPartitionLatches + partition, LatchMode::kShared);
    }
    retained_.Forget(segment);
  }
  memory_.shared->removals.fetch_add(1, std::memory_order_release);
}

void Cache::Blank(uint64_t segment, uint32_t first) {
  for (uint32_t i = 0; i < memory_.frame_count; ++i) {
    const bool linked = (memory_.frames[i].state.load(std::memory_order_acquire) & kLinked) != 0;
    const PageId id = IdOf(i);
    if (!linked || id.segment != segment || id.block < first) {
      continue;
    }
    uint32_t frame = kNoFrame;
    {
      LatchHold hold(latches_, PartitionOf(id), LatchMode::kShared);
      frame = FindAndPin(id, 0);
    }
    if (frame != kNoFrame) {
      latches_.Acquire(kFrameLatches + frame, LatchMode::kExclusive);
      const PageGuard guard(this, frame, LatchMode::kExclusive);
      std::memset(PageOf(frame), 0, kPageBytes);
    }
  }
}

Cache::Usage Cache::Count() const {
  Usage usage;
  usage.frames = memory_.frame_count;
  for (uint32_t i = 0; i < memory_.frame_count; ++i) {
    uint32_t state = memory_.frames[i].state.load(std::memory_order_relaxed);
    usage.used += (state & kLinked) != 0 ? 1 : 0;
    usage.dirty += (state & kDirty) != 0 ? 1 : 0;
    usage.pinned += PinsOf(state) != 0 ? 1 : 0;
  }
  return usage;
}

void PageGuard::Release() {
  if (cache_ != nullptr) {
    cache_->latches_.Release(kFrameLatches + frame_);
    cache_->Unpin(frame_);
    cache_ = nullptr;
  }
}

PageId PageGuard::id() const {
  return cache_->IdOf(frame_);
}

const char* PageGuard::page() const {
  return cache_->PageOf(frame_);
}

}  // namespace pgquorum::fusion
