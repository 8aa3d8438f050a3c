// From what a dead instance left on the storage to pages that hold every change that was durable.
//
//   1. make sure of the redo: everything that can be read of the dead thread becomes durable
//   2. torn pages get their image back from the double-write area
//   3. the redo is read: which segments were removed where, the largest transaction number, and the
//      changes of each page
//   4. page by page, each change whose page is at psn_before is repeated; a page beyond it has it
//      already; a page before it has lost something, which is damage. The pages are written, and
//      when the changes did not fit into memory, it goes on with the next part of the redo
//   5. the caller opens a new thread (Storage::Open), which makes the dead one garbage
// A crash at any point leaves a state from which the same is done again. Nothing is undone here:
// what a transaction did that never committed stays invisible (tx/).
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <string>

#include "base/status.h"
#include "base/storage/file.h"
#include "cachefusion/storage/format.h"
#include "cachefusion/storage/repair.h"

namespace pgquorum::fusion {

enum class RecoveryPhase : uint32_t {
  kNone = 0,
  kRepairing = 1,  // torn pages
  kReading = 2,    // the redo, to its end
  kRepeating = 3,  // the changes
};

// For who looks on from another process.
struct RecoveryCounters {
  std::atomic<RecoveryPhase> phase;
  std::atomic<uint64_t> redo_bytes;  // that this phase has done
  std::atomic<uint64_t> redo_total;  // 0: not known before the redo has been read once
  std::atomic<uint64_t> pages_written;
};

struct RecoveryOptions {
  std::size_t redo_file_bytes = kDefaultRedoFileBytes;
  // Memory for changes. Redo that has more is repeated in parts, and pages are written in each.
  std::size_t change_bytes = std::size_t{128} << 20;
  FileSystem* segment_files = nullptr;  // as for Storage
  RecoveryCounters* counters = nullptr;
};

struct RecoveryReport {
  ControlState control;  // for Storage::Open: a new incarnation, numbers that nobody has used
  bool clean = false;    // the last stop was in good order
  uint64_t records = 0;
  uint64_t applied = 0;  // changes of pages
  uint64_t skipped = 0;  // the page had them
  uint64_t redo_bytes = 0;
  int torn_pages = 0;  // repaired
  RepairedFiles repaired;
};

// Makes the files of a storage, the registry last: until then there is none. Refuses a directory
// that already holds one. `begin`: where its first recovery begins, when pages and redo are there.
Status CreateStorage(FileSystem& fs, const std::string& directory, const StorageIdentity& identity,
                     InstanceId instance, const std::optional<ControlState>& begin = {});
// kErrFileMissing when the directory holds no storage.
Result<StorageIdentity> ReadIdentity(FileSystem& fs, const std::string& directory);
// Durable; the storage_id stays.
Status WriteIdentity(FileSystem& fs, const std::string& directory, const StorageIdentity& identity);

// The caller has made sure that no process of an earlier life can still write.
Result<RecoveryReport> Recover(FileSystem& fs, const std::string& directory, InstanceId instance,
                               const RecoveryOptions& options);

}  // namespace pgquorum::fusion

#include "base/pure.h"
