// The buffer cache of one instance: frames in shared memory, found through a partitioned hash map,
// replaced by a clock sweep. One Cache object a process; all state is shared.
//
// A page is used through a PageGuard: pinned and latched, released when the guard dies. Rules:
//   - every page comes in through the gate (grd/local_gate.h), in the order that it asks for
//   - what a guard in shared mode shows never changes; in exclusive mode only a Mutation changes it
//   - a changed page is dirty from before its redo record exists until it is in its place on disk;
//     `dirty_from` is at most the address of the first record that the disk does not have yet
//   - redo before data: a page is written after the redo up to its last change is durable
// Eviction never waits for a page's latch, so it may happen while other pages are latched.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <span>
#include <utility>
#include <vector>

#include "base/status.h"
#include "cachefusion/grd/local_gate.h"
#include "cachefusion/page/page.h"
#include "cachefusion/page/page_change.h"
#include "cachefusion/storage/double_write.h"
#include "cachefusion/storage/interconnect.h"
#include "cachefusion/storage/latches.h"
#include "cachefusion/storage/redo_log.h"
#include "cachefusion/storage/retained_grants.h"
#include "cachefusion/storage/segment_store.h"

namespace pgquorum::fusion {

struct alignas(64) CacheFrame {  // a cache line of its own: busy pages are often loaded together
  std::atomic<uint32_t> state;   // pins, usage, flags: cache.cpp
  uint32_t next;                 // in the hash chain; the partition's latch
  // These two change only while the frame is unlinked. A sweep reads them without a pin, and again
  // under the partition's latch.
  std::atomic<uint64_t> segment;
  std::atomic<uint32_t> block;
  std::atomic<uint32_t> mode;   // BlockMode granted, 0: none
  std::atomic<uint64_t> epoch;  // of the grant
  std::atomic<uint64_t> dirty_from;
  std::atomic<uint64_t> dirty_again_from;  // changed while it was being written
  std::atomic<uint32_t>
      grantees;  // users that the block service has served and that hold no latch yet
};
static_assert(sizeof(CacheFrame) == 64);

struct CacheShared {
  LocalGate gate;
  RetainedGrants::Shared retained;
  std::atomic<uint64_t> hand;
  std::atomic<uint64_t> hits;  // a process adds its own kHitsAtOnce at a time
  std::atomic<uint64_t> misses;
  std::atomic<uint64_t> read_ahead;  // of these, before anybody asked
  std::atomic<uint64_t> evictions;
  std::atomic<uint64_t> written;            // pages
  std::atomic<uint64_t> written_by_demand;  // of these, because a frame was needed
  std::atomic<uint64_t> batches;
  std::atomic<uint64_t> removals;  // segments: processes close their files when it changes
};

// Pointers into shared memory; see StorageMemory.
struct CacheMemory {
  CacheShared* shared = nullptr;
  CacheFrame* frames = nullptr;
  uint32_t* heads = nullptr;  // hash chains, `frame_count` of them
  char* pages = nullptr;
  uint32_t frame_count = 0;
  std::span<RetainedGrants::Slot> retained;  // among instances
};

// Frames of a scan that is larger than the cache can hold: it uses them again, so that it does not
// drive out what others need. Plain memory, a process's own.
struct ScanFrames {
  static constexpr uint32_t kCount = 32;
  uint32_t frames[kCount];  // number + 1; 0: none yet
  uint32_t next;
};

// A scan that goes from page to page up to `end`: some are read before it asks for them.
struct ForwardScan {
  uint32_t end = 0;
  uint32_t ahead_from = 0;
  uint32_t ahead_to = 0;
  BlockMode mode = BlockMode::kShared;  // what other instances are asked for
};

// For a scan that learns its blocks one by one. While they ascend in short steps, it reads as far
// ahead as it has come.
struct AscendingRun {
  uint32_t last = 0;
  uint32_t length = 0;

  // Returns how many pages to read, from `block` on.
  uint32_t StepTo(uint32_t block);
};

class Cache;

class PageGuard {
 public:
  PageGuard() = default;
  PageGuard(PageGuard&& other) noexcept
      : cache_(std::exchange(other.cache_, nullptr)), frame_(other.frame_), mode_(other.mode_) {}
  PageGuard& operator=(PageGuard&& other) noexcept {
    Release();
    cache_ = std::exchange(other.cache_, nullptr);
    frame_ = other.frame_;
    mode_ = other.mode_;
    return *this;
  }
  PageGuard(const PageGuard&) = delete;
  PageGuard& operator=(const PageGuard&) = delete;
  ~PageGuard() { Release(); }

  void Release();
  bool held() const { return cache_ != nullptr; }
  PageId id() const;
  const char* page() const;
  const PageHeader& header() const { return HeaderOf(page()); }
  // False: nobody has formatted it yet.
  bool formatted() const { return header().version != 0; }

 private:
  friend class Cache;
  friend class Mutation;
  PageGuard(Cache* cache, uint32_t frame, LatchMode mode)
      : cache_(cache), frame_(frame), mode_(mode) {}

  Cache* cache_ = nullptr;
  uint32_t frame_ = 0;
  LatchMode mode_ = LatchMode::kShared;
};

class Cache {
 public:
  Cache(CacheMemory memory, SegmentStore& segments, DoubleWrite& double_write, RedoLog& redo,
        RedoShared& redo_shared, Latches& latches);

  // From now on pages are granted by the block service, not by the gate.
  void Connect(Interconnect& interconnect) { interconnect_ = &interconnect; }

  // kErrStorageClosed when the gate grants nothing, kErrDamaged, kErrIo, and 53200 when every frame
  // is in use.
  // With `scan` the page does not stay for its sake.
  Result<PageGuard> Fetch(PageId id, LatchMode mode, ScanFrames* scan = nullptr);
  // How often this process has called that.
  uint64_t fetches() const { return fetches_; }

  // Before the scan fetches `page`: that one and those behind it, up to the first that is here or
  // that somebody else is reading, are read at once. Errors are left to who fetches the page.
  void ReadAhead(PageId page, ForwardScan& forward, ScanFrames* scan);
  // Whether the page has a frame with a mode.
  bool HasGranted(PageId id);

  // Writes dirty pages whose first unwritten change is older than `before`, waiting for their
  // latches; at most `max_pages`. Returns how many. The caller holds no latch.
  Result<std::size_t> WriteOlderThan(RedoAddress before, std::size_t max_pages);
  // Writes what is dirty among the frames that will be given away soon, as many as were looked at
  // since the last call: so that who needs a frame does not have to write. Returns the pages.
  Result<std::size_t> WriteAhead();
  // The redo from here on is needed to rebuild what the disk does not have; `end` when all is
  // clean.
  RedoAddress OldestDirty(RedoAddress end) const;
  // Throws a segment's pages away, dirty or not. Nobody uses the segment any more. Pages whose
  // write has failed stay, and then the storage is broken.
  void Forget(uint64_t segment);
  // The frames of its pages from `first` on, which are clean, show unwritten pages afterwards.
  void Blank(uint64_t segment, uint32_t first);
  // Before this process reads segment files: closes those that may have been removed.
  void NoticeRemovals();

  struct Usage {
    uint32_t frames = 0;
    uint32_t used = 0;
    uint32_t dirty = 0;
    uint32_t pinned = 0;
  };
  Usage Count() const;
  const CacheShared& shared() const { return *memory_.shared; }
  // Whether a scan of so many pages had better use ScanFrames.
  bool WouldFlood(uint32_t pages) const { return pages > memory_.frame_count / 4; }

 private:
  friend class PageGuard;
  friend class Mutation;
  friend class FrameAccess;

  struct Copy {
    uint32_t frame;
    PageId id;
  };

  // What a Mutation works in. The next one uses it again, and so allocates nothing.
  struct MutationRoom {
    std::array<uint32_t, kMaxRedoPages> frames = {};
    std::vector<PageChange> changes{kMaxRedoPages, PageChange(nullptr)};
    RedoRecord record;
    std::string bytes;
  };

  static constexpr uint32_t kHitsAtOnce = 32;
  static constexpr uint32_t kEvictionBatch = 128;  // pages that share the syncs of one write
  static constexpr uint32_t kReadAhead = ScanFrames::kCount / 2;

  static LatchId PartitionOf(PageId id);
  uint32_t& HeadOf(PageId id);
  char* PageOf(uint32_t frame) const { return memory_.pages + std::size_t{frame} * kPageBytes; }
  PageId IdOf(uint32_t frame) const {
    return {memory_.frames[frame].segment, memory_.frames[frame].block};
  }
  // Where the map has the page; kNoFrame. The partition's latch is held.
  uint32_t Find(PageId id);
  // A frame of the map, pinned; kNoFrame. The partition's latch is held.
  // `usage`: what this adds to how long it stays.
  uint32_t FindAndPin(PageId id, uint32_t usage);
  void Unlink(uint32_t frame);
  void Unpin(uint32_t frame);
  // A frame that is pinned by us alone and not in the map.
  Result<uint32_t> TakeFrame();
  Result<uint32_t> TakeFrame(ScanFrames& scan);
  bool Evict(uint32_t frame);
  // `usage`: as for FindAndPin.
  Result<uint32_t> PinPage(PageId id, ScanFrames* scan, uint32_t usage);
  uint32_t PagesAhead(PageId first, const ForwardScan& forward) const;
  // Whether the pinned frame is granted and empty. Then it is latched exclusively.
  bool LatchIfEmpty(uint32_t frame);
  // Fills latched frames of consecutive pages, and releases the latches.
  void LoadRun(std::span<const uint32_t> frames);
  Status LatchPage(uint32_t frame, LatchMode mode);
  Status LatchGranted(uint32_t frame, LatchMode mode);
  Status Load(uint32_t frame);
  Status Grant(uint32_t frame);
  void MarkDirty(uint32_t frame);

  enum class CopyResult : uint8_t {
    kCopied = 0,
    kNotWanted = 1,  // clean, younger, or being written
    kBusy = 2,       // latched by somebody; only without `wait`
  };
  // Copies a dirty page for writing and marks it. Whoever waits must hold no marked page: its
  // latch's holder may be waiting for a frame that is marked.
  CopyResult CopyForWrite(uint32_t frame, bool wait, RedoAddress before, char* to);
  // At most `wanted` pages: a writer marks only a part of the frames, so that others find some.
  std::size_t BatchPages(std::size_t wanted) const;
  PageRoom* RoomForBatch(std::size_t pages);
  Status WriteCopies(const std::vector<Copy>& copies, PageRoom* pages);
  void FinishWrite(uint32_t frame);
  // One batch of at most `batch` pages from frame `first` on; looks at up to `frames`.
  struct Written {
    uint32_t looked_at = 0;
    std::size_t pages = 0;
  };
  Result<Written> WriteNext(uint32_t first, uint32_t frames, std::size_t batch);

  CacheMemory memory_;
  SegmentStore& segments_;
  DoubleWrite& double_write_;
  RedoLog& redo_;
  RedoShared& redo_shared_;
  Latches& latches_;
  RetainedGrants retained_;
  Interconnect* interconnect_ = nullptr;
  std::unique_ptr<MutationRoom> mutation_room_;
  std::unique_ptr<PageRoom[]> batch_room_;
  std::size_t batch_room_pages_ = 0;
  uint64_t fetches_ = 0;
  uint64_t removals_seen_ = 0;
  uint32_t hits_ = 0;       // not in CacheShared yet
  uint64_t hand_seen_ = 0;  // by WriteAhead
};

// An atomic change of up to kMaxRedoPages pages: one redo record. The pages' guards are exclusive
// and stay held until Commit().
class Mutation {
 public:
  // `transaction`: 0 for changes of the storage itself.
  Mutation(Cache& cache, uint64_t transaction) : cache_(cache), transaction_(transaction) {}
  // A change that was begun must be committed: the page would differ from its redo.
  ~Mutation();
  Mutation(const Mutation&) = delete;
  Mutation& operator=(const Mutation&) = delete;

  PageChange& Change(PageGuard& guard);
  // The end of the record, up to which redo must be flushed to make the change durable. After an
  // error the storage is broken: the pages are never written, and only a recovery helps.
  Result<RedoAddress> Commit();

 private:
  Cache& cache_;
  uint64_t transaction_;
  std::unique_ptr<Cache::MutationRoom> room_;  // from the first change on
  std::size_t pages_ = 0;
  bool committed_ = false;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
