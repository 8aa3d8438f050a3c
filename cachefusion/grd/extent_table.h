// The compact part of the directory: owner and sharers of idle pages, as bitmaps by extent.
#pragma once

#include <unordered_map>
#include <vector>

#include "cachefusion/grd/extent.h"
#include "cachefusion/grd/ring.h"

namespace pgquorum::fusion {

class ExtentEntry {
 public:
  struct Holders {
    InstanceId owner;
    InstanceSet sharers;
  };

  explicit ExtentEntry(PageId first) : first_(first) {}
  PageId first() const { return first_; }

  // Of a page that has none here.
  void Put(PageId page, Holders holders);
  Holders Take(PageId page);
  PageSet OwnedBy(InstanceId instance) { return PagesOf(instance).owned; }
  // Those of `pages` that no other instance holds in a conflicting mode; returns them.
  PageSet Grant(InstanceId to, BlockMode mode, PageSet pages);
  void Lower(InstanceId of, BlockMode keep, const PageSet& pages);

 private:
  struct Held {
    InstanceId by;
    PageSet owned = {};
    PageSet shared = {};
  };
  Held& PagesOf(InstanceId instance);

  PageId first_;
  std::vector<Held> held_;
};

// Pointers to entries last until the next one is added or removed.
class ExtentTable {
 public:
  explicit ExtentTable(std::size_t capacity) : capacity_(capacity) {}

  ExtentEntry* Find(PageId page);
  // Null when the table is full.
  ExtentEntry* FindOrAdd(PageId page);
  // The held pages of the bucket's extents, which are gone here afterwards.
  std::vector<EntryState> Extract(Bucket bucket);
  void Forget(uint64_t segment);
  void Clear() { *this = ExtentTable(capacity_); }
  std::size_t size() const { return size_; }

 private:
  std::size_t capacity_;
  std::size_t size_ = 0;
  std::unordered_map<Bucket, std::vector<ExtentEntry>> buckets_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
