#include "cachefusion/storage/segment_copy.h"

#include <algorithm>
#include <cstring>

#include "base/storage/errors.h"
#include "cachefusion/page/page.h"
#include "cachefusion/storage/damage.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr int kRereads = 1000;  // far longer than the write of a page takes

}  // namespace

Status SegmentCopy::Begin() {
  Result<std::vector<std::string>> names = from_.fs.List(from_.directory);
  if (!names.ok()) {
    return names.status();
  }
  for (const std::string& name : names.value()) {
    std::optional<SegmentFileId> id = ParseSegmentFileName(name);
    if (!id) {
      continue;
    }
    Result<std::unique_ptr<File>> file =
        from_.fs.Open(JoinPath(from_.directory, name), OpenMode::kRead);
    Result<uint64_t> size = file.ok() ? file.value()->Size() : file.status();
    const Result<uint64_t> first = size.ok() ? FirstByteOf(*id) : size.status();
    if (first.ok()) {
      counters_.total_bytes.fetch_add(size.value() - std::min(first.value(), size.value()));
      parts_.push_back(*id);
    } else if (first.status().sqlstate() != kErrFileMissing) {
      return first.status();
    }
  }
  std::reverse(parts_.begin(), parts_.end());
  return Status::Ok();
}

// What is truncated of a transaction table stays a hole.
Result<uint64_t> SegmentCopy::FirstByteOf(SegmentFileId part) {
  const Result<uint32_t> gone = HoldsTransactions(part.segment)
                                    ? ReadTruncation(from_.fs, from_.directory,
                                                     InstanceId(static_cast<uint8_t>(part.segment)))
                                    : Result<uint32_t>(0);
  if (!gone.ok()) {
    return gone.status();
  }
  const uint64_t first = uint64_t{part.part} * kSegmentPartBlocks;
  return (std::max<uint64_t>(gone.value(), first) - first) * kPageBytes;
}

// False: the segment was removed meanwhile.
Result<bool> SegmentCopy::OpenPart() {
  std::string name = SegmentFileName(parts_.back().segment, parts_.back().part);
  Result<std::unique_ptr<File>> source =
      from_.fs.Open(JoinPath(from_.directory, name), OpenMode::kRead);
  if (!source.ok()) {
    return source.status().sqlstate() == kErrFileMissing ? Result<bool>(false) : source.status();
  }
  Result<std::unique_ptr<File>> target =
      to_.fs.Open(JoinPath(to_.directory, name), OpenMode::kCreate);
  if (!target.ok()) {
    return target.status();
  }
  const Result<uint64_t> first = FirstByteOf(parts_.back());
  if (!first.ok()) {
    return first.status();
  }
  source_ = std::move(source).value();
  target_ = std::move(target).value();
  offset_ = first.value();
  return true;
}

Result<bool> SegmentCopy::Step() {
  if (parts_.empty()) {
    return false;
  }
  if (source_ == nullptr) {
    Result<bool> there = OpenPart();
    if (!there.ok() || !there.value()) {
      parts_.pop_back();
      return there.ok() ? Result<bool>(true) : there;
    }
  }
  char* bytes = buffer_.front().bytes;
  Result<std::size_t> got = source_->Read(offset_, bytes, kPagesAStep * kPageBytes);
  if (!got.ok()) {
    return got.status();
  }
  if (got.value() == 0) {
    Status synced = target_->Sync();
    source_.reset();
    target_.reset();
    parts_.pop_back();
    return synced.ok() ? Result<bool>(true) : synced;
  }
  // A file that is growing may end within a page: that one does not verify, and is read again.
  std::size_t pages = (got.value() + kPageBytes - 1) / kPageBytes;
  std::memset(bytes + got.value(), 0, pages * kPageBytes - got.value());
  auto first = static_cast<uint32_t>(uint64_t{parts_.back().part} * kSegmentPartBlocks +
                                     offset_ / kPageBytes);
  for (std::size_t i = 0; i < pages; ++i) {
    Status verified = Verify({parts_.back().segment, first + static_cast<uint32_t>(i)},
                             offset_ + i * kPageBytes, bytes + i * kPageBytes);
    if (!verified.ok()) {
      return verified;
    }
  }
  Status written = target_->Write(offset_, {bytes, pages * kPageBytes});
  offset_ += pages * kPageBytes;
  counters_.pages.fetch_add(pages);
  counters_.bytes.fetch_add(pages * kPageBytes);
  return written.ok() ? Result<bool>(true) : written;
}

Status SegmentCopy::Verify(PageId id, uint64_t offset, char* page) {
  if (CheckPage(page, id) != PageCheck::kDamaged) {
    return Status::Ok();
  }
  counters_.read_again.fetch_add(1);
  // Whoever writes pages in this instance holds the latch; another instance can only be outlasted.
  const LatchHold hold(latches_, kDoubleWriteLatch, LatchMode::kShared);
  for (int i = 0; i < kRereads; ++i) {
    const Result<std::size_t> got = source_->Read(offset, page, kPageBytes);
    if (!got.ok()) {
      return got.status();
    }
    std::memset(page + got.value(), 0, kPageBytes - got.value());
    if (CheckPage(page, id) != PageCheck::kDamaged) {
      return Status::Ok();
    }
  }
  return DamagedPage(id);
}

}  // namespace pgquorum::fusion
