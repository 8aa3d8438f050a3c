#include "backup/wal_events.h"

#include <gtest/gtest.h>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/utc_time.h"

namespace pgquorum::backup {
namespace {

constexpr Lsn kPageStart{0x1000000};

std::string Words(const std::vector<uint32_t>& words) {
  ByteWriter out;
  for (const uint32_t word : words) {
    out.U32(word);
  }
  return std::move(out).Take();
}

// With an origin, and padded.
std::string RecordBytes(uint32_t manager, uint32_t info, uint32_t xid, const std::string& data) {
  const std::string body = std::string("\xFD\1\1\xFF") + static_cast<char>(data.size()) + data;
  const std::string head =
      Words({static_cast<uint32_t>(24 + body.size()), xid, 0, 0, manager << 8 | info});
  return head + Words({Crc32c(head, Crc32c(body))}) + body +
         std::string((8 - body.size() % 8) % 8, '\0');
}

std::string SwitchRecord() {
  return RecordBytes(0, 0x40, 0, "");
}

Result<std::vector<WalEvent>> EventsOf(const std::string& records, uint32_t version = 0xD110) {
  std::string segment = Words({version, 1, kPageStart.value(), 0, 0, 0}) + records;
  segment.resize(16384);
  std::vector<WalEvent> events;
  EventDecoder decoder;
  const Status status = RecordReader([&](const WalRecord& record) {
                          events.push_back(decoder.Decode(record));
                          return Status::Ok();
                        }).Read(segment, kPageStart);
  return status.ok() ? Result<std::vector<WalEvent>>(events) : status;
}

TEST(WalEvents, APreparedTransactionsIdFollowsAllOtherParts) {
  for (const uint32_t version : {0xD110U, 0xD118U}) {
    const std::string statistics = version == 0xD118 ? Words({1, 0, 0, 0, 0}) : Words({1, 0, 0, 0});
    const std::string data = Words({7, 0, 0x11F, 5, 5, 1, 900, 2, 0, 0, 0, 0, 0, 0}) + statistics +
                             Words({1, 0, 0, 0, 0, 736});
    const WalEvent event =
        EventsOf(RecordBytes(1, 0xB0, 0, data) + SwitchRecord(), version).value().at(0);
    EXPECT_EQ(event,
              (WalEvent{WalEvent::Kind::kCommit, kPageStart + 24, 736, event.time_us, "", 2}));
    EXPECT_EQ(UtcTime(event.time_us).Text(), "2000-01-01 00:00:00.000007");
  }
}

TEST(WalEvents, ADroppedDatabaseCountsForItsCommit) {
  const std::string time = Words({7, 0});
  const std::vector<WalEvent> events =
      EventsOf(RecordBytes(4, 0x20, 9, "") + RecordBytes(10, 0, 8, "a row") +
               RecordBytes(1, 0, 8, time) + RecordBytes(1, 0, 9, time) + SwitchRecord())
          .value();
  ASSERT_EQ(events.size(), 4U);
  EXPECT_EQ(events[1].dropped_files, 0U);
  EXPECT_EQ(events[2].dropped_files, 1U);
}

TEST(WalEvents, DamageIsNotTheEndOfASegment) {
  std::string commit = RecordBytes(1, 0, 8, Words({7, 0}));
  EXPECT_EQ(EventsOf(commit).status().sqlstate(), "XX001");
  commit[30] = 'x';
  EXPECT_EQ(EventsOf(commit + SwitchRecord()).status().sqlstate(), "XX001");
}

}  // namespace
}  // namespace pgquorum::backup
