#include "backup/wal_events.h"

#include "base/bytes.h"

#include "base/pure.h"

namespace pgquorum::backup {
namespace {

// As in PostgreSQL's xact.h, pg_control.h and dbcommands_xlog.h.
constexpr uint8_t kXactOperationMask = 0x70;
constexpr uint8_t kXactCommit = 0x00;
constexpr uint8_t kXactPrepare = 0x10;
constexpr uint8_t kXactCommitPrepared = 0x30;
constexpr uint8_t kXactAbortPrepared = 0x40;
constexpr uint8_t kXactHasParts = 0x80;
constexpr uint32_t kHasDatabase = 1U << 0;
constexpr uint32_t kHasSubtransactions = 1U << 1;
constexpr uint32_t kHasFiles = 1U << 2;
constexpr uint32_t kHasInvalidations = 1U << 3;
constexpr uint32_t kHasPreparedXid = 1U << 4;
constexpr uint32_t kHasStatistics = 1U << 8;
constexpr std::size_t kPreparedAtOffset = 16;
constexpr uint8_t kXlogRestorePoint = 0x70;
constexpr uint8_t kDatabaseDrop = 0x20;
constexpr uint16_t kWalVersionOf18 = 0xD118;

int64_t ReadTimestamp(ByteReader& in) {
  constexpr uint64_t kPostgresEpochUs = 946'684'800'000'000;
  return static_cast<int64_t>(in.U64() + kPostgresEpochUs);
}

void ReadTransactionEnd(const WalRecord& record, bool commits, WalEvent& event) {
  ByteReader in(record.data);
  event.kind = commits ? WalEvent::Kind::kCommit : WalEvent::Kind::kAbort;
  event.time_us = ReadTimestamp(in);
  const uint32_t parts = (record.info & kXactHasParts) != 0 ? in.U32() : 0;
  const auto skip_array = [&](uint32_t part, std::size_t element_bytes) {
    const uint32_t count = (parts & part) != 0 ? in.U32() : 0;
    in.Raw(count * element_bytes);
    return count;
  };
  in.Raw((parts & kHasDatabase) != 0 ? 8 : 0);
  skip_array(kHasSubtransactions, 4);
  const uint32_t files = skip_array(kHasFiles, 12);
  skip_array(kHasStatistics, record.wal_version >= kWalVersionOf18 ? 16 : 12);
  skip_array(kHasInvalidations, 16);
  event.xid = (parts & kHasPreparedXid) != 0 ? in.U32() : record.xid;
  event.dropped_files = commits ? files : 0;
}

}  // namespace

WalEvent EventDecoder::Decode(const WalRecord& record) {
  using enum WalRecord::Manager;
  WalEvent event = {WalEvent::Kind::kOther, record.lsn};
  ByteReader in(record.data);
  const int operation = record.info & kXactOperationMask;
  if (record.manager == kTransaction && operation == kXactPrepare) {
    in.Raw(kPreparedAtOffset);
    event = {WalEvent::Kind::kPrepare, record.lsn, record.xid, ReadTimestamp(in)};
  } else if (record.manager == kTransaction && operation <= kXactAbortPrepared) {
    ReadTransactionEnd(record, operation == kXactCommit || operation == kXactCommitPrepared, event);
    event.dropped_files += static_cast<uint32_t>(dropping_.erase(event.xid));
  } else if (record.manager == kXlog && record.info == kXlogRestorePoint) {
    event = {WalEvent::Kind::kRestorePoint, record.lsn, 0, ReadTimestamp(in)};
    const std::string_view name = in.Raw(in.remaining());
    event.name = name.substr(0, name.find('\0'));
  } else if (record.manager == kDatabase && record.info == kDatabaseDrop) {
    dropping_.insert(record.xid);
  }
  return event;
}

}  // namespace pgquorum::backup
