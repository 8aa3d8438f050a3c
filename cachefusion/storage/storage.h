// The storage of one instance, put together: files, redo, cache, checkpoint. One Storage object a
// process over one region of shared memory (zeroed bytes: closed).
//
//   the fusion worker                     every other process
//   Recover() (recovery.h)
//   Storage::Open(control)                Storage::pages().Fetch(…), Mutation, FlushRedo()
//   Checkpoint() now and then             …
//   Close()
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "base/status.h"
#include "base/storage/file.h"
#include "cachefusion/storage/cache.h"
#include "cachefusion/storage/format.h"
#include "cachefusion/storage/latches.h"

namespace pgquorum::fusion {

struct StorageSizes {
  uint32_t frames = 1024;  // at least kPartitions
  std::size_t redo_ring_bytes = std::size_t{4} << 20;
  std::size_t redo_file_bytes = kDefaultRedoFileBytes;

  std::size_t MemoryBytes() const;
  uint32_t LatchCount() const { return kFrameLatches + frames; }
};

// At the start of the region; frames, chains, retained grants, ring and pages follow.
struct StorageShared {
  RedoShared redo;
  CacheShared cache;
  std::atomic<uint64_t> storage_id;
  std::atomic<uint64_t> control_sequence;
  std::atomic<uint64_t> checkpoint;  // where a recovery would begin now
  std::atomic<uint64_t> checkpoints;
  std::atomic<uint64_t> next_transaction;
  std::atomic<uint64_t> scn;               // the latest commit number that snapshots see
  std::atomic<uint64_t> redo_held;         // a backup needs the redo from here on; 0: there is none
  std::atomic<uint64_t> past_images_from;  // they need the redo from here on; 0: there are none
  std::atomic<uint64_t> lazy_commits;      // where the redo of commits that nobody waited for ends
  std::atomic<bool> visibility_map;        // as in ControlState
  // What the control file says; under the checkpoint latch.
  std::atomic<uint64_t> oldest_unresolved;
  std::atomic<uint64_t> known_redo;
  std::atomic<uint32_t> transaction_blocks;
};

class Storage {
 public:
  // `memory` has MemoryBytes() and is aligned to 64. All references outlive this.
  // `segment_files`: opens the files of pages instead of `fs` (DirectFileSystem()).
  Storage(FileSystem& fs, std::string directory, InstanceId instance, const StorageSizes& sizes,
          void* memory, Latches& latches, FileSystem* segment_files = nullptr);
  Storage(const Storage&) = delete;
  Storage& operator=(const Storage&) = delete;

  // Before anything else, if the storage is shared with other instances.
  void Connect(Interconnect& interconnect) {
    interconnect_ = &interconnect;
    cache_.Connect(interconnect);
  }
  // Null on a standalone server.
  Interconnect* interconnect() const { return interconnect_; }

  // After recovery: begins the thread of `control.incarnation`, makes `control` durable, opens the
  // gate. `control` is what Recover() returned.
  Status Open(const ControlState& control);
  // Everything is written and the control file says so: the next start replays nothing.
  // `oldest_unresolved`: as in ControlState.
  Status Close(uint64_t oldest_unresolved);
  // Writes what is dirty and moves the place where a recovery would begin.
  Status Checkpoint(uint64_t oldest_unresolved);
  // Makes the counters in the control file current, without a checkpoint.
  Status SaveCounters(uint64_t oldest_unresolved);
  // To be called at intervals. When no redo was appended since the last call, the control file
  // learns how far it is durable: no later record says that of the last ones.
  Status NoteIdleRedo();
  // Closes the storage to releases without an all-visible map, for good. None may be using it.
  // Does nothing during a backup, whose copy would not say so.
  Status EnableVisibilityMap();
  // Trims the redo that a recovery would replay to about `max_redo_bytes`, a bounded step at a
  // time. Returns the number of pages written; 0: nothing to do.
  Result<std::size_t> WriteBehind(uint64_t max_redo_bytes, std::size_t max_pages);

  // The segment's pages and files are gone, durably and for every later recovery.
  Status RemoveSegment(uint64_t segment);
  // This instance's part of that: its pages are gone, and its redo about them is void.
  Status ForgetSegment(uint64_t segment);
  // The pages from `blocks` on become unwritten ones. They are clean, nobody changes them
  // meanwhile, and no redo that is still needed names them.
  Status CutSegment(uint64_t segment, uint32_t blocks);
  // The first `pages` of the instance's transaction table take no space any more. No row names
  // their entries, and no redo that is still needed names the pages.
  Status TruncateTransactions(InstanceId instance, uint32_t pages);
  Result<uint32_t> TruncatedTransactionPages(InstanceId instance);
  // As the instance's control file has it; 0 if there is none.
  Result<uint64_t> SavedOldestUnresolved(InstanceId instance);
  // Segments whose removal began among several instances and has not ended. They must not be used.
  Result<std::vector<uint64_t>> UnfinishedRemovals();
  Result<bool> IsBeingRemoved(uint64_t segment);

  // For a backup: the redo from the last checkpoint on is kept, whatever later ones say. Returns
  // where a recovery would begin now. kErrInUse: another backup does so.
  Result<ControlState> HoldRedo();
  // What lies before is not needed any more.
  void HoldRedoFrom(RedoAddress from) { shared_.redo_held.store(from.value()); }
  void ReleaseRedo() { shared_.redo_held.store(0); }

  Status FlushRedo(RedoAddress to) { return redo_.Flush(to); }
  bool broken() const { return shared_.redo.broken.load(std::memory_order_acquire) != 0; }
  // RetryOutage() for this storage.
  Status Retry(const std::function<Status()>& attempt);
  Cache& pages() { return cache_; }
  RedoLog& redo() { return redo_; }
  SegmentStore& segments() { return segments_; }
  StorageShared& shared() { return shared_; }
  Latches& latches() { return latches_; }

 private:
  Status WriteControl(RedoAddress checkpoint, uint64_t oldest_unresolved, bool clean);
  Status SaveControl(ControlState state);
  ControlState CurrentControl() const;
  Status MeasureTransactionTable();
  Status ClearDoubleWrite();
  Status RemoveEverywhere(uint64_t segment);
  static CacheMemory Lay(const StorageSizes& sizes, void* memory, StorageShared& shared);

  FileSystem& fs_;
  std::string directory_;
  InstanceId instance_;
  Latches& latches_;
  StorageShared& shared_;
  SegmentStore segments_;
  DoubleWrite double_write_;
  RedoLog redo_;
  Cache cache_;
  Interconnect* interconnect_ = nullptr;
  RedoAddress redo_seen_;  // by NoteIdleRedo()
};

// The control file. Both slots are written, one after the other: an interrupted write leaves one
// whole, and the loss of either loses nothing.
Status WriteControlSlots(FileSystem& fs, const std::string& directory, InstanceId instance,
                         const ControlState& state);
// The same as a new file, which appears whole or not at all.
Status ReplaceControl(FileSystem& fs, const std::string& directory, InstanceId instance,
                      const ControlState& state);
// The latest valid slot; kErrDamaged when there is none.
Result<ControlState> ReadControl(FileSystem& fs, const std::string& directory, InstanceId instance);

}  // namespace pgquorum::fusion

#include "base/pure.h"
