// Torn pages: a page is written twice, first into an area of its own, then to its place. The first
// write is durable before the second begins, so after a crash one of the two is whole.
//
// The holder of the double-write latch writes a batch at a time. The file's first sector names the
// batch's pages by their checksums, or by the checksum of these when there are many; images of
// earlier batches that still lie behind are never looked at.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/storage/file.h"
#include "cachefusion/storage/format.h"
#include "cachefusion/storage/segment_store.h"

namespace pgquorum::fusion {

struct PageImage {
  PageId id;
  char* page;  // sealed by WriteBatch
};

class DoubleWrite {
 public:
  // `fs` may be the direct one: nobody reads the images soon.
  DoubleWrite(FileSystem& fs, std::string path) : fs_(fs), path_(std::move(path)) {}

  // Makes the file. Once, when the instance's files are made.
  static Status Create(FileSystem& fs, const std::string& directory, InstanceId instance);

  // Durable in both places when it returns. 1 … kLongBatchPages pages, none twice. After an error
  // nobody knows what is where: the storage is broken until it has been recovered. Pages whose
  // places follow each other are written together if they come in that order.
  Status WriteBatch(SegmentStore& segments, const std::vector<PageImage>& pages);
  // The same, but the pages are durable in their places only after segments.SyncWrites(), which
  // must come before the next batch: that one writes over the images.
  Status BeginBatch(SegmentStore& segments, const std::vector<PageImage>& pages);
  // Durably forgets the last batch, which is in its places.
  Status Clear();

  // Recovery, before anything is read: puts the last batch's images into places that are damaged.
  // Returns how many there were.
  Result<int> Repair(SegmentStore& segments);
  // The last batch's whole images, some at a time: the only pages that can be torn.
  Status VisitImages(const std::function<Status(const std::vector<PageImage>&)>& visit);

 private:
  Result<File*> Open();
  // The checksums of the last batch's pages, in their order; none when it did not get to the second
  // writes.
  Result<std::vector<uint32_t>> ReadList(File& file);

  FileSystem& fs_;
  std::string path_;
  std::unique_ptr<File> file_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
