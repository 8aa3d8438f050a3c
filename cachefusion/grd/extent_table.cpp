#include "cachefusion/grd/extent_table.h"

#include <algorithm>

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

static_assert(kBlocksPerBucketRun % kExtentBlocks == 0);

// A bucket is handed over page by page, in one message.
constexpr std::size_t kMaxExtentsPerBucket = 256;

}  // namespace

ExtentEntry::Held& ExtentEntry::PagesOf(InstanceId instance) {
  const auto found = std::ranges::find(held_, instance, &Held::by);
  return found != held_.end() ? *found : held_.emplace_back(Held{instance});
}

void ExtentEntry::Put(PageId page, Holders holders) {
  if (holders.owner) {
    PagesOf(holders.owner).owned.set(PlaceInExtent(page));
  }
  holders.sharers.ForEach([&](InstanceId id) { PagesOf(id).shared.set(PlaceInExtent(page)); });
}

ExtentEntry::Holders ExtentEntry::Take(PageId page) {
  const uint32_t place = PlaceInExtent(page);
  Holders holders;
  for (Held& held : held_) {
    if (held.owned[place]) {
      holders.owner = held.by;
    } else if (held.shared[place]) {
      holders.sharers.Add(held.by);
    }
    held.owned.reset(place);
    held.shared.reset(place);
  }
  return holders;
}

PageSet ExtentEntry::Grant(InstanceId to, BlockMode mode, PageSet pages) {
  for (const Held& held : held_) {
    if (held.by != to) {
      pages &= ~(mode == BlockMode::kExclusive ? held.owned | held.shared : held.owned);
    }
  }
  Held& held = PagesOf(to);
  (mode == BlockMode::kExclusive ? held.owned : held.shared) |= pages;
  return pages;
}

void ExtentEntry::Lower(InstanceId of, BlockMode keep, const PageSet& pages) {
  Held& held = PagesOf(of);
  held.shared =
      keep == BlockMode::kNull ? held.shared & ~pages : held.shared | (held.owned & pages);
  held.owned &= ~pages;
}

ExtentEntry* ExtentTable::Find(PageId page) {
  const auto bucket = buckets_.find(BucketOf(page));
  if (bucket == buckets_.end()) {
    return nullptr;
  }
  const auto found = std::ranges::find(bucket->second, PageOfExtent(page), &ExtentEntry::first);
  return found != bucket->second.end() ? &*found : nullptr;
}

ExtentEntry* ExtentTable::FindOrAdd(PageId page) {
  if (ExtentEntry* found = Find(page); found != nullptr || size_ == capacity_) {
    return found;
  }
  std::vector<ExtentEntry>& extents = buckets_[BucketOf(page)];
  if (extents.size() == kMaxExtentsPerBucket) {
    return nullptr;
  }
  ++size_;
  return &extents.emplace_back(PageOfExtent(page));
}

std::vector<EntryState> ExtentTable::Extract(Bucket bucket) {
  std::vector<EntryState> states;
  for (ExtentEntry& extent : buckets_[bucket]) {
    --size_;
    for (uint32_t place = 0; place < kExtentBlocks; ++place) {
      const PageId page = PageOfExtent(extent.first(), place);
      if (const auto [owner, sharers] = extent.Take(page); owner || !sharers.empty()) {
        states.push_back({page, owner, sharers, false, {}, {}});
      }
    }
  }
  buckets_.erase(bucket);
  return states;
}

void ExtentTable::Forget(uint64_t segment) {
  for (auto& [bucket, extents] : buckets_) {
    size_ -= std::erase_if(extents, [&](const auto& e) { return e.first().segment == segment; });
  }
  std::erase_if(buckets_, [](const auto& bucket) { return bucket.second.empty(); });
}

}  // namespace pgquorum::fusion
