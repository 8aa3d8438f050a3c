// Copies the files of pages while they are being written. Each page is verified, and is as it was
// at a moment of its own.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "base/status.h"
#include "base/storage/file.h"
#include "cachefusion/storage/format.h"
#include "cachefusion/storage/latches.h"
#include "cachefusion/storage/segment_store.h"

namespace pgquorum::fusion {

// In shared memory or not; all only grow.
struct BackupCounters {
  std::atomic<uint64_t> total_bytes;  // of the files with pages, when the copy began
  std::atomic<uint64_t> bytes;        // of pages, copied
  std::atomic<uint64_t> pages;        // verified
  std::atomic<uint64_t> read_again;   // pages that were being written when they were read
  std::atomic<uint64_t> redo_bytes;
};

struct Place {
  FileSystem& fs;
  std::string directory;
};

class SegmentCopy {
 public:
  // `latches`: of the instance that runs the copy.
  SegmentCopy(Place source, Place target, Latches& latches, BackupCounters& counters)
      : from_(std::move(source)), to_(std::move(target)), latches_(latches), counters_(counters) {}

  // Lists the files; one that is removed before its turn is left out.
  Status Begin();
  // About a MiB. False: all is copied, and durable.
  Result<bool> Step();

 private:
  static constexpr std::size_t kPagesAStep = 128;

  Result<uint64_t> FirstByteOf(SegmentFileId part);
  Result<bool> OpenPart();
  Status Verify(PageId id, uint64_t offset, char* page);

  Place from_;
  Place to_;
  Latches& latches_;
  BackupCounters& counters_;
  std::vector<SegmentFileId> parts_;  // to be copied, the last first
  std::unique_ptr<File> source_;
  std::unique_ptr<File> target_;
  uint64_t offset_ = 0;
  std::vector<PageRoom> buffer_ = std::vector<PageRoom>(kPagesAStep);
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
