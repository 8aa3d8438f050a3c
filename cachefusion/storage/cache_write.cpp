// Dirty pages: becoming dirty, being written, becoming clean.
//
// A page is copied under a shared latch and marked kWriting; its latch is then free, and a change
// that happens before the copy is on disk sets kRedirtied and remembers where its redo begins. One
// copy of a page is under way at a time, so an older one never follows a newer one.
#include <algorithm>
#include <cstring>
#include <memory>

#include "base/check.h"
#include "cachefusion/storage/cache.h"
#include "cachefusion/storage/frame_state.h"
#include "cachefusion/storage/outage.h"

#include "base/pure.h"

namespace pgquorum::fusion {

using namespace frame_state;  // lint: allow(using) the bits of CacheFrame::state, used on every
                              // line

namespace {

// Of who writes for others: a batch costs two syncs, however long it is.
constexpr std::size_t kWriterPages = 1024;
static_assert(kWriterPages <= kLongBatchPages);

}  // namespace

void Cache::MarkDirty(uint32_t frame) {
  CacheFrame& f = memory_.frames[frame];
  // Before the record exists, so at most its address; we hold the page exclusively.
  uint64_t from = redo_.end().value();
  uint32_t state = f.state.load(std::memory_order_acquire);
  for (;;) {
    uint32_t next = state;
    if ((state & kDirty) == 0) {
      f.dirty_from.store(from, std::memory_order_relaxed);
      next |= kDirty;
    } else if ((state & kWriting) != 0 && (state & kRedirtied) == 0) {
      f.dirty_again_from.store(from, std::memory_order_relaxed);
      next |= kRedirtied;
    } else {
      return;
    }
    if (f.state.compare_exchange_weak(state, next, std::memory_order_acq_rel)) {
      return;
    }
  }
}

void Cache::FinishWrite(uint32_t frame) {
  CacheFrame& f = memory_.frames[frame];
  uint32_t state = f.state.load(std::memory_order_acquire);
  for (;;) {
    uint32_t next = state & ~kWriting;
    if ((state & kRedirtied) != 0) {
      f.dirty_from.store(f.dirty_again_from.load(std::memory_order_relaxed),
                         std::memory_order_relaxed);
      next &= ~kRedirtied;
    } else {
      next &= ~kDirty;
    }
    if (f.state.compare_exchange_weak(state, next, std::memory_order_acq_rel)) {
      return;
    }
  }
}

std::size_t Cache::BatchPages(std::size_t wanted) const {
  return std::min<std::size_t>(wanted, memory_.frame_count / 8);
}

// It is kept: fresh memory costs the kernel more than the copies do.
PageRoom* Cache::RoomForBatch(std::size_t pages) {
  if (batch_room_pages_ < pages) {
    batch_room_ = std::make_unique_for_overwrite<PageRoom[]>(pages);
    batch_room_pages_ = pages;
  }
  return batch_room_.get();
}

Cache::CopyResult Cache::CopyForWrite(uint32_t frame, bool wait, RedoAddress before, char* to) {
  CacheFrame& f = memory_.frames[frame];
  uint32_t state = f.state.load(std::memory_order_acquire);
  auto wanted = [&] {
    return (state & kDirty) != 0 && (state & kWriting) == 0 &&
           f.dirty_from.load(std::memory_order_relaxed) < before.value();
  };
  // A pin without usage: writing a page does not make it worth keeping.
  do {
    if (!wanted()) {
      return CopyResult::kNotWanted;
    }
  } while (!f.state.compare_exchange_weak(state, state + kOnePin, std::memory_order_acq_rel));
  LatchId latch = kFrameLatches + frame;
  if (wait) {
    latches_.Acquire(latch, LatchMode::kShared);
  } else if (!latches_.TryAcquire(latch, LatchMode::kShared)) {
    Unpin(frame);
    return CopyResult::kBusy;
  }
  state = f.state.load(std::memory_order_acquire);
  bool ours = false;
  while (!ours && wanted()) {
    ours = f.state.compare_exchange_weak(state, state | kWriting, std::memory_order_acq_rel);
  }
  if (ours) {
    std::memcpy(to, PageOf(frame), kPageBytes);
  }
  latches_.Release(latch);
  if (!ours) {
    Unpin(frame);
  }
  return ours ? CopyResult::kCopied : CopyResult::kNotWanted;
}

Status Cache::WriteCopies(const std::vector<Copy>& copies, PageRoom* pages) {
  uint64_t redo = 0;
  std::vector<PageImage> images;
  for (std::size_t i = 0; i < copies.size(); ++i) {
    char* page = pages[i].bytes;
    if (HeaderOf(page).redo_incarnation == redo_.incarnation().value()) {
      redo = std::max(redo, HeaderOf(page).redo_address);
    }
    images.push_back({copies[i].id, page});
  }
  Status status = redo_.Flush(RedoAddress(redo));
  if (status.ok()) {
    NoticeRemovals();
    LatchHold hold(latches_, kDoubleWriteLatch, LatchMode::kExclusive);
    // After a failed batch its images may be the only whole copies.
    const auto write = [&] { return double_write_.WriteBatch(segments_, images); };
    status = redo_shared_.broken.load() == 0 ? RetryOutage(latches_, redo_shared_.broken, write)
                                             : BrokenStorage();
    if (!status.ok()) {
      redo_shared_.broken.store(1);  // before the next writer has the latch
    }
  }
  if (!status.ok()) {
    // What is on disk is not known: nothing may be written or acknowledged any more, and the frames
    // stay dirty.
    redo_shared_.broken.store(1, std::memory_order_release);
  }
  for (const Copy& copy : copies) {
    if (status.ok()) {
      FinishWrite(copy.frame);
    }
    Unpin(copy.frame);
  }
  if (status.ok()) {
    memory_.shared->written.fetch_add(copies.size(), std::memory_order_relaxed);
    memory_.shared->batches.fetch_add(1, std::memory_order_relaxed);
  }
  return status;
}

Result<Cache::Written> Cache::WriteNext(uint32_t first, uint32_t frames, std::size_t batch) {
  std::vector<Copy> copies;
  batch = BatchPages(batch);
  PageRoom* pages = RoomForBatch(batch);
  Written written;
  for (; written.looked_at < frames && copies.size() < batch; ++written.looked_at) {
    uint32_t frame = (first + written.looked_at) % memory_.frame_count;
    uint32_t state = memory_.frames[frame].state.load(std::memory_order_acquire);
    if (PinsOf(state) == 0 && UsageOf(state) <= 1 &&
        CopyForWrite(frame, false, RedoAddress(UINT64_MAX), pages[copies.size()].bytes) ==
            CopyResult::kCopied) {
      copies.push_back({frame, IdOf(frame)});
    }
  }
  written.pages = copies.size();
  Status status = copies.empty() ? Status::Ok() : WriteCopies(copies, pages);
  return status.ok() ? Result<Written>(written) : status;
}

Result<std::size_t> Cache::WriteAhead() {
  uint64_t hand = memory_.shared->hand.load(std::memory_order_relaxed);
  auto ahead = static_cast<uint32_t>(std::min<uint64_t>(hand - hand_seen_, memory_.frame_count));
  hand_seen_ = hand;
  std::size_t pages = 0;
  for (uint32_t looked_at = 0; looked_at < ahead;) {
    auto first = static_cast<uint32_t>((hand + looked_at) % memory_.frame_count);
    Result<Written> written = WriteNext(first, ahead - looked_at, kWriterPages);
    if (!written.ok()) {
      return written.status();
    }
    looked_at += written.value().looked_at;
    pages += written.value().pages;
  }
  return pages;
}

Result<std::size_t> Cache::WriteOlderThan(RedoAddress before, std::size_t max_pages) {
  std::vector<Copy> copies;
  std::size_t batch = BatchPages(std::min(max_pages, kWriterPages));
  PageRoom* pages = RoomForBatch(batch);
  std::size_t written = 0;
  Status status = Status::Ok();
  auto write = [&] {
    if (!copies.empty()) {
      status = WriteCopies(copies, pages);
      written += copies.size();
      copies.clear();
    }
    return status.ok();
  };
  auto copy = [&](uint32_t frame, bool wait) {
    CopyResult result = CopyForWrite(frame, wait, before, pages[copies.size()].bytes);
    if (result == CopyResult::kCopied) {
      copies.push_back({frame, IdOf(frame)});
    }
    return result;
  };
  for (uint32_t frame = 0; frame < memory_.frame_count && written < max_pages; ++frame) {
    if (copy(frame, false) == CopyResult::kBusy) {
      if (!write()) {
        return status;
      }
      copy(frame, true);
    }
    if (copies.size() == std::min(batch, max_pages - written) && !write()) {
      return status;
    }
  }
  return write() ? Result<std::size_t>(written) : status;
}

RedoAddress Cache::OldestDirty(RedoAddress end) const {
  uint64_t oldest = end.value();
  for (uint32_t i = 0; i < memory_.frame_count; ++i) {
    const CacheFrame& frame = memory_.frames[i];
    if ((frame.state.load(std::memory_order_acquire) & kDirty) != 0) {
      oldest = std::min(oldest, frame.dirty_from.load(std::memory_order_relaxed));
    }
  }
  return RedoAddress(oldest);
}

Mutation::~Mutation() {
  PGQUORUM_CHECK(committed_ || pages_ == 0);
  if (room_ != nullptr) {
    cache_.mutation_room_ = std::move(room_);
  }
}

PageChange& Mutation::Change(PageGuard& guard) {
  PGQUORUM_CHECK(guard.held() && guard.mode_ == LatchMode::kExclusive && !committed_);
  for (std::size_t i = 0; i < pages_; ++i) {
    if (room_->frames[i] == guard.frame_) {
      return room_->changes[i];
    }
  }
  PGQUORUM_CHECK(pages_ < kMaxRedoPages);
  if (pages_ == 0) {
    if (cache_.interconnect_ != nullptr) {
      cache_.interconnect_->AwaitResume();
    }
    room_ = cache_.mutation_room_ != nullptr ? std::move(cache_.mutation_room_)
                                             : std::make_unique<Cache::MutationRoom>();
  }
  cache_.MarkDirty(guard.frame_);
  room_->frames[pages_] = guard.frame_;
  room_->changes[pages_].Restart(cache_.PageOf(guard.frame_));
  return room_->changes[pages_++];
}

Result<RedoAddress> Mutation::Commit() {
  PGQUORUM_CHECK(!committed_ && pages_ != 0);
  committed_ = true;
  RedoRecord& record = room_->record;
  record.transaction = transaction_;
  record.pages = pages_;
  for (std::size_t i = 0; i < pages_; ++i) {
    const PageChange& change = room_->changes[i];
    record.page[i] = {cache_.IdOf(room_->frames[i]), Psn(change.header().psn), change.delta()};
  }
  room_->bytes = EncodeRecord(record, std::move(room_->bytes));
  Result<RedoRange> range = cache_.redo_.Append(room_->bytes);
  if (!range.ok()) {
    return range.status();
  }
  for (const uint32_t frame : std::span(room_->frames).first(pages_)) {
    PageId id = cache_.IdOf(frame);
    PageHeader& header = HeaderOf(cache_.PageOf(frame));
    SetPageVersion(header, id, header.psn + 1);
    header.redo_incarnation = cache_.redo_.incarnation().value();
    header.redo_address = range.value().end.value();
  }
  return range.value().end;
}

}  // namespace pgquorum::fusion
