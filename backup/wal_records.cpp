#include "backup/wal_records.h"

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
constexpr std::size_t kRecordXidAt = 4;
constexpr std::size_t kRecordInfoAt = 16;
constexpr std::size_t kRecordManagerAt = 17;
constexpr std::size_t kRecordCrcAt = 20;
constexpr uint8_t kManagerInfoMask = 0xF0;
constexpr uint8_t kSwitchInfo = 0x40;
constexpr uint8_t kTopXidId = 252;
constexpr uint8_t kOriginId = 253;
constexpr uint8_t kShortData = 255;
constexpr uint8_t kLongData = 254;

ByteReader BytesAt(std::string_view bytes, std::size_t offset) {
  return ByteReader(bytes.substr(offset));
}

WalRecord::Manager ManagerOf(std::string_view record) {
  return static_cast<WalRecord::Manager>(record[kRecordManagerAt]);
}

bool IsWanted(WalRecord::Manager manager) {
  using enum WalRecord::Manager;
  return manager == kXlog || manager == kTransaction || manager == kDatabase;
}

std::string_view MainData(std::string_view record) {
  ByteReader body = BytesAt(record, kRecordHeader);
  uint8_t id = body.U8();
  for (; id == kOriginId || id == kTopXidId; id = body.U8()) {
    body.Raw(id == kOriginId ? sizeof(uint16_t) : sizeof(uint32_t));
  }
  const std::string_view data = body.Raw(id == kShortData ? body.U8() : body.U32());
  return id >= kLongData && body.Finished() ? data : "";
}

Status DamagedAt(Lsn lsn) {
  return Status::Error("XX001", "the WAL is damaged at " + ToString(lsn));
}

}  // namespace

Status RecordReader::Take(std::string_view bytes) {
  left_ -= bytes.size();
  if (!begin_) {
    return Status::Ok();
  }
  const std::string_view record = record_.append(bytes);
  if (record.size() >= kRecordHeader && !IsWanted(ManagerOf(record))) {
    begin_ = Lsn();
  }
  if (!begin_ || left_ > 0) {
    return Status::Ok();
  }
  if (Crc32c(record.substr(0, kRecordCrcAt), Crc32c(record.substr(kRecordHeader))) !=
      BytesAt(record, kRecordCrcAt).U32()) {
    return DamagedAt(begin_);
  }
  const auto info = static_cast<uint8_t>(record[kRecordInfoAt] & kManagerInfoMask);
  may_end_ = ManagerOf(record) == WalRecord::Manager::kXlog && info == kSwitchInfo;
  return visit_({begin_, ManagerOf(record), info, BytesAt(record, kRecordXidAt).U32(), wal_version_,
                 MainData(record)});
}

Status RecordReader::ReadPage(std::string_view page, Lsn start) {
  wal_version_ = BytesAt(page, 0).U16();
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
        return may_end_ ? status : DamagedAt(start + at);
      }
      may_end_ = false;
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

Status RecordReader::Read(std::string_view segment, Lsn start) {
  Status status;
  for (std::size_t at = 0; status.ok() && at + kWalPageBytes <= segment.size();
       at += kWalPageBytes) {
    // After a switch to the next segment, pages have no address.
    if (Lsn(BytesAt(segment, at + kPageAddressAt).U64()) != start + at) {
      return may_end_ && at > 0 ? status : DamagedAt(start + at);
    }
    status = ReadPage(segment.substr(at, kWalPageBytes), start + at);
  }
  return status;
}

}  // namespace pgquorum::backup
