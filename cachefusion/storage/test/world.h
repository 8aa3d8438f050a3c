// A storage over the file system that loses power, its shared memory and its latches.
#pragma once

#include <gtest/gtest.h>

#include <cstring>
#include <memory>
#include <new>
#include <string>
#include <vector>

#include "base/storage/memory_file.h"
#include "cachefusion/storage/recovery.h"
#include "cachefusion/storage/storage.h"
#include "cachefusion/storage/test/thread_latches.h"

namespace pgquorum::fusion {

inline const char* const kDir = "shared";
inline constexpr InstanceId kInstance{1};

inline StorageSizes SmallSizes() {
  StorageSizes sizes;
  sizes.frames = kPartitions;
  sizes.redo_file_bytes = 16 * 1024 + kRedoFileHeaderBytes;
  return sizes;
}

// One life: recovered and open, or `status` says why not.
struct Life {
  // With little memory for changes the recovery, too, writes in the middle.
  explicit Life(FileSystem& fs, const StorageSizes& sizes = SmallSizes(),
                const std::string& directory = kDir, std::size_t change_bytes = 40000)
      : memory(sizes), storage(fs, directory, kInstance, sizes, memory.get(), memory.latches) {
    RecoveryOptions options;
    options.redo_file_bytes = sizes.redo_file_bytes;
    options.change_bytes = change_bytes;
    Result<RecoveryReport> recovered = Recover(fs, directory, kInstance, options);
    status = recovered.status();
    if (status.ok()) {
      report = recovered.value();
      status = storage.Open(report.control);
    }
  }

  Memory memory;
  Storage storage;
  RecoveryReport report;
  Status status;
};

inline Status MakeStorage(FileSystem& fs) {
  Status made = fs.MakeDirectory(kDir);
  StorageIdentity identity;
  identity.storage_id = 0x5107A6E;
  identity.system_identifier = 42;
  return made.ok() ? CreateStorage(fs, kDir, identity, kInstance) : made;
}

// A change of one page: `size` bytes of `fill` at a fixed place. Formats the page when it is new.
inline Status Fill(Storage& storage, PageId id, char fill, std::size_t size = 200) {
  Result<PageGuard> guard = storage.pages().Fetch(id, LatchMode::kExclusive);
  if (!guard.ok()) {
    return guard.status();
  }
  Mutation mutation(storage.pages(), 0);
  PageChange& change = mutation.Change(guard.value());
  if (!guard.value().formatted()) {
    change.Format(PageKind::kTable);
  }
  change.Write(1000, std::string(size, fill));
  return mutation.Commit().status();
}

}  // namespace pgquorum::fusion
