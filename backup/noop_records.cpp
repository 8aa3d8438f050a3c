#include "backup/noop_records.h"

#include "base/bytes.h"
#include "base/crc32c.h"

#include "base/pure.h"

namespace pgquorum::backup {
namespace {

// As in PostgreSQL's xlog_internal.h and xlogrecord.h, on a little-endian machine of 64 bits.
constexpr std::size_t kWalPageBytes = 8192;
constexpr std::size_t kShortPageHeader = 24;
constexpr std::size_t kLongPageHeader = 40;
constexpr std::size_t kPageAddressAt = 8;
constexpr std::size_t kRemainingAt = 16;
constexpr uint16_t kContinuesRecord = 1;
constexpr uint16_t kHasLongHeader = 2;
constexpr std::size_t kRecordHeader = 24;
constexpr std::size_t kRecordKindAt = 16;  // xl_info, xl_rmid
constexpr std::size_t kRecordCrcAt = 20;
constexpr uint16_t kNoopKind = 0x0020;
constexpr uint8_t kShortData = 255;
constexpr uint8_t kLongData = 254;

ByteReader BytesAt(std::string_view bytes, std::size_t offset) {
  return ByteReader(bytes.substr(offset));
}

}  // namespace

Status NoopReader::Take(std::string_view bytes) {
  left_ -= bytes.size();
  if (!begin_) {
    return Status::Ok();
  }
  const std::string_view record = record_.append(bytes);
  if (record.size() >= kRecordHeader && BytesAt(record, kRecordKindAt).U16() != kNoopKind) {
    begin_ = Lsn();
  }
  if (!begin_ || left_ > 0) {
    return Status::Ok();
  }
  if (Crc32c(record.substr(0, kRecordCrcAt), Crc32c(record.substr(kRecordHeader))) !=
      BytesAt(record, kRecordCrcAt).U32()) {
    return Status::Error("XX001", "the WAL record at " + ToString(begin_) + " is damaged");
  }
  ByteReader body = BytesAt(record, kRecordHeader);
  const uint8_t id = body.U8();
  const std::string_view data = body.Raw(id == kShortData ? body.U8() : body.U32());
  return id >= kLongData && body.Finished() ? visit_(begin_, data) : Status::Ok();
}

Status NoopReader::ReadPage(std::string_view page, Lsn start) {
  const uint16_t flags = BytesAt(page, 2).U16();
  // They differ at the first page, and after a record that a crash has cut off.
  if (const uint64_t continued =
          (flags & kContinuesRecord) != 0 ? BytesAt(page, kRemainingAt).U32() : 0;
      continued != left_) {
    left_ = continued;
    begin_ = Lsn();
  }
  Status status;
  for (std::size_t at = (flags & kHasLongHeader) != 0 ? kLongPageHeader : kShortPageHeader;
       status.ok() && at < page.size();) {
    if (left_ == 0) {
      const uint32_t length = BytesAt(page, at).U32();
      if (length < kRecordHeader) {
        break;
      }
      left_ = length;
      begin_ = start + at;
      record_.clear();
    }
    const std::string_view part = page.substr(at, left_);
    status = Take(part);
    at += (part.size() + 7) / 8 * 8;
  }
  return status;
}

Status NoopReader::Read(std::string_view segment, Lsn start) {
  Status status;
  // After a switch to the next segment, pages have no address.
  for (; status.ok() && segment.size() >= kWalPageBytes &&
         BytesAt(segment, kPageAddressAt).U64() == start.value();
       segment.remove_prefix(kWalPageBytes), start = start + kWalPageBytes) {
    status = ReadPage(segment.substr(0, kWalPageBytes), start);
  }
  return status;
}

}  // namespace pgquorum::backup
