#include "cachefusion/storage/segment_store.h"

#include <algorithm>
#include <cstring>

#include "base/check.h"
#include "base/storage/errors.h"
#include "cachefusion/storage/format.h"

#include "base/pure.h"

namespace pgquorum::fusion {

std::string SegmentStore::Path(uint64_t segment, uint32_t part) const {
  return JoinPath(directory_, SegmentFileName(segment, part));
}

File* SegmentStore::Keep(Key key, std::unique_ptr<File> file) {
  for (auto it = files_.begin(); files_.size() >= max_open_files_ && it != files_.end();) {
    it = written_.contains(it->first) ? std::next(it) : files_.erase(it);
  }
  return (files_[key] = std::move(file)).get();
}

Result<File*> SegmentStore::Open(uint64_t segment, uint32_t part) {
  auto found = files_.find({segment, part});
  if (found != files_.end()) {
    return found->second.get();
  }
  Result<std::unique_ptr<File>> file = fs_.Open(Path(segment, part), OpenMode::kReadWrite);
  if (!file.ok()) {
    return file.status().sqlstate() == kErrFileMissing ? Result<File*>(nullptr) : file.status();
  }
  return Keep({segment, part}, std::move(file).value());
}

Result<File*> SegmentStore::Create(uint64_t segment, uint32_t part) {
  // Another instance may be making it too.
  Result<std::unique_ptr<File>> file = fs_.Open(Path(segment, part), OpenMode::kOpenOrCreate);
  if (!file.ok()) {
    return file.status();
  }
  created_ = true;
  return Keep({segment, part}, std::move(file).value());
}

Result<uint32_t> SegmentStore::ReadRun(PageId first, uint32_t count, char* pages) {
  uint32_t begin = first.block % kSegmentPartBlocks;
  count = std::min(count, kSegmentPartBlocks - begin);
  Result<File*> file = Open(first.segment, first.block / kSegmentPartBlocks);
  if (!file.ok()) {
    return file.status();
  }
  std::size_t size = std::size_t{count} * kPageBytes;
  std::size_t got = 0;
  if (file.value() != nullptr) {
    Result<std::size_t> read = file.value()->Read(uint64_t{begin} * kPageBytes, pages, size);
    if (!read.ok()) {
      CloseFiles();  // after a remount, their handles may be stale
      return read.status();
    }
    got = read.value();
  }
  std::memset(pages + got, 0, size - got);
  return count;
}

Result<PageCheck> SegmentStore::Read(PageId id, char* page) {
  Result<uint32_t> read = ReadRun(id, 1, page);
  return read.ok() ? Result<PageCheck>(CheckPage(page, id)) : read.status();
}

Status SegmentStore::WriteRun(PageId first, std::string_view pages) {
  uint32_t part = first.block / kSegmentPartBlocks;
  uint32_t begin = first.block % kSegmentPartBlocks;
  PGQUORUM_CHECK(pages.size() / kPageBytes <= kSegmentPartBlocks - begin);
  Result<File*> file = Open(first.segment, part);
  if (file.ok() && file.value() == nullptr) {
    file = Create(first.segment, part);
  }
  if (!file.ok()) {
    return file.status();
  }
  written_.insert({first.segment, part});
  // Linux caches a file in pieces as large as the writes that made it, and then walks through a
  // whole piece for each later write of one page.
  constexpr std::size_t kMaxWriteBytes = std::size_t{8} * kPageBytes;
  Status status = Status::Ok();
  for (std::size_t done = 0; status.ok() && done < pages.size(); done += kMaxWriteBytes) {
    status = file.value()->Write(uint64_t{begin} * kPageBytes + done,
                                 pages.substr(done, kMaxWriteBytes));
  }
  return status;
}

void SegmentStore::BeginSync() {
  for (const Key& key : written_) {
    files_.at(key)->BeginSync();
  }
}

Status SegmentStore::SyncWrites() {
  for (const Key& key : written_) {
    Status synced = files_.at(key)->Sync();
    if (!synced.ok()) {
      return synced;
    }
  }
  written_.clear();
  if (created_) {
    Status synced = fs_.SyncDirectory(directory_);
    if (!synced.ok()) {
      return synced;
    }
    created_ = false;
  }
  return Status::Ok();
}

Status SegmentStore::SyncFileOf(PageId id) {
  const Result<File*> file = Open(id.segment, id.block / kSegmentPartBlocks);
  const Status synced = file.ok() && file.value() != nullptr ? file.value()->Sync() : file.status();
  return synced.ok() ? fs_.SyncDirectory(directory_) : synced;
}

Status SegmentStore::Remove(uint64_t segment) {
  Result<std::vector<std::string>> names = fs_.List(directory_);
  if (!names.ok()) {
    return names.status();
  }
  bool removed = false;
  for (const std::string& name : names.value()) {
    std::optional<SegmentFileId> id = ParseSegmentFileName(name);
    if (id && id->segment == segment) {
      files_.erase({segment, id->part});
      written_.erase({segment, id->part});
      Status status = fs_.Remove(JoinPath(directory_, name));
      if (!status.ok()) {
        return status;
      }
      removed = true;
    }
  }
  return removed ? fs_.SyncDirectory(directory_) : Status::Ok();
}

Status SegmentStore::Cut(uint64_t segment, uint32_t blocks) {
  uint64_t bytes = uint64_t{blocks % kSegmentPartBlocks} * kPageBytes;
  for (uint32_t part = blocks / kSegmentPartBlocks;; ++part, bytes = 0) {
    Result<File*> file = Open(segment, part);
    if (!file.ok() || file.value() == nullptr) {
      return file.status();
    }
    Status status = file.value()->Truncate(bytes);
    if (status.ok()) {
      status = file.value()->Sync();
    }
    if (!status.ok()) {
      return status;
    }
  }
}

Status SegmentStore::Discard(uint64_t segment, uint32_t blocks) {
  const uint32_t last = blocks / kSegmentPartBlocks;
  const uint64_t bytes = uint64_t{blocks % kSegmentPartBlocks} * kPageBytes;
  for (uint32_t part = 0; part <= last; ++part) {
    const Result<File*> file = Open(segment, part);
    Status status = file.status();
    if (file.ok() && file.value() != nullptr) {
      status = part < last ? file.value()->Truncate(0) : file.value()->DiscardBefore(bytes);
      status = status.ok() ? file.value()->Sync() : status;
    }
    if (!status.ok()) {
      return status;
    }
  }
  return Status::Ok();
}

Result<std::vector<uint64_t>> SegmentStore::List() {
  Result<std::vector<std::string>> names = fs_.List(directory_);
  if (!names.ok()) {
    return names.status();
  }
  std::set<uint64_t> segments;
  for (const std::string& name : names.value()) {
    std::optional<SegmentFileId> id = ParseSegmentFileName(name);
    if (id) {
      segments.insert(id->segment);
    }
  }
  return std::vector<uint64_t>(segments.begin(), segments.end());
}

Result<uint32_t> SegmentStore::Blocks(uint64_t segment) {
  uint64_t blocks = 0;
  for (uint32_t part = 0;; ++part) {
    Result<File*> file = Open(segment, part);
    if (!file.ok()) {
      return file.status();
    }
    if (file.value() == nullptr) {
      return static_cast<uint32_t>(blocks);
    }
    Result<uint64_t> size = file.value()->Size();
    if (!size.ok()) {
      return size.status();
    }
    if (size.value() != 0) {
      blocks = uint64_t{part} * kSegmentPartBlocks + (size.value() + kPageBytes - 1) / kPageBytes;
    }
  }
}

void SegmentStore::CloseFiles() {
  std::erase_if(files_, [&](const auto& entry) { return !written_.contains(entry.first); });
}

Result<uint32_t> ReadTruncation(FileSystem& fs, const std::string& directory, InstanceId instance) {
  const Result<std::string> sector =
      ReadWhole(fs, JoinPath(directory, TruncationName(instance)), kSectorBytes);
  Result<uint32_t> pages = sector.ok() ? DecodeTruncation(sector.value()) : sector.status();
  const Status status = pages.status();
  return status.sqlstate() == kErrFileMissing || status.sqlstate() == kErrDamaged
             ? Result<uint32_t>(0)
             : pages;
}

}  // namespace pgquorum::fusion
