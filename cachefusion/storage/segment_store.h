// The files that hold pages: segment-<id>-<part>, 1 GiB a part, pages in the order of their blocks.
// One object a process; it keeps files open. Writes come from one process at a time (the holder of
// the double-write latch); reads run beside them.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/storage/file.h"
#include "cachefusion/page/page.h"

namespace pgquorum::fusion {

// Memory for a page as files that are read and written directly want it.
struct alignas(kDirectBytes) PageRoom {
  char bytes[kPageBytes];
};

class SegmentStore {
 public:
  SegmentStore(FileSystem& fs, std::string directory, std::size_t max_open_files = 128)
      : fs_(fs), directory_(std::move(directory)), max_open_files_(max_open_files) {}

  // Into `page` (kPageBytes). A page behind the end of its file is empty. Neither that nor a
  // damaged page is an error here: only the caller knows whether the page was ever written.
  Result<PageCheck> Read(PageId id, char* page);
  // Up to `count` pages that follow each other, with one read and unchecked; returns how many. A
  // part of a segment ends it.
  Result<uint32_t> ReadRun(PageId first, uint32_t count, char* pages);
  // `page` is sealed. Creates the file when it is missing.
  Status Write(PageId id, const char* page) { return WriteRun(id, {page, kPageBytes}); }
  // The same for whole pages that follow each other, in one part of a segment, with one write.
  Status WriteRun(PageId first, std::string_view pages);
  // All writes of this object since the last call are durable, file names included.
  Status SyncWrites();
  // What anybody has written to the page's file is durable, and so is its name.
  Status SyncFileOf(PageId id);
  // Lets the disk begin with that.
  void BeginSync();
  // Removes the files of a segment, durably. No error when there are none.
  Status Remove(uint64_t segment);
  // Durably takes the pages from `blocks` on out of the files. These stay: others have them open.
  Status Cut(uint64_t segment, uint32_t blocks);
  // The pages before `blocks` are never read again. They take no space if the file system has
  // holes, and else when their whole part is among them.
  Status Discard(uint64_t segment, uint32_t blocks);
  // Segments that have a file, in order.
  Result<std::vector<uint64_t>> List();
  // Blocks that the segment's files have room for.
  Result<uint32_t> Blocks(uint64_t segment);
  // Forgets open files: after another process has removed segments.
  void CloseFiles();

 private:
  using Key = std::pair<uint64_t, uint32_t>;

  // Null when the file does not exist.
  Result<File*> Open(uint64_t segment, uint32_t part);
  Result<File*> Create(uint64_t segment, uint32_t part);
  File* Keep(Key key, std::unique_ptr<File> file);
  std::string Path(uint64_t segment, uint32_t part) const;

  FileSystem& fs_;
  std::string directory_;
  std::size_t max_open_files_;
  std::map<Key, std::unique_ptr<File>> files_;
  std::set<Key> written_;  // never closed before they are synced
  bool created_ = false;
};

// How many pages at the beginning of the instance's transaction table have been discarded; 0 if
// the mark is damaged, since nothing but space depends on it.
Result<uint32_t> ReadTruncation(FileSystem& fs, const std::string& directory, InstanceId instance);

}  // namespace pgquorum::fusion

#include "base/pure.h"
