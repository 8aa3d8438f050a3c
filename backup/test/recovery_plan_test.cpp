#include "backup/recovery_plan.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <numeric>
#include <utility>

#include "backup/test/fixture.h"

namespace pgquorum::backup {
namespace {

// Segment n has a backup's end, and then the commit of transaction n at n * 100 + 50 seconds.
Result<std::vector<WalEvent>> OneCommitEach(Lsn from, Lsn until, Lsn /*end*/) {
  std::vector<WalEvent> events;
  for (auto n = static_cast<uint32_t>(from.value() / kSegment); At(n) < until; ++n) {
    events.push_back({WalEvent::Kind::kOther, At(n, 160)});
    events.push_back({WalEvent::Kind::kCommit, At(n, 500), n, (int64_t{n} * 100 + 50) * 1'000'000});
  }
  return events;
}

std::string Planned(const Catalog& catalog, const std::string& text, int64_t seconds = 0) {
  Target target = ParseTarget(text).value();
  target.time_us = seconds * 1'000'000;
  const Result<RecoveryPlan> plan = PlanRecovery(catalog, target, OneCommitEach);
  if (!plan.ok()) {
    return plan.status().detail();
  }
  std::string summary =
      plan.value().backup.label + " " + std::to_string(plan.value().wal_files.size());
  for (const auto& [name, value] : plan.value().Settings()) {
    summary += " " + value;
  }
  return summary;
}

TEST(RecoveryPlan, ChoosesTheNewestBackupBeforeTheTarget) {
  const Catalog catalog = CatalogOf({BackupIn(2), BackupIn(4), BackupIn(8)}, {2, 3, 4, 5, 8, 9});
  EXPECT_EQ(Planned(catalog, "latest"), "b8 2 on 0/90001F4 current");
  EXPECT_EQ(Planned(catalog, "lsn:0/4000064"), "b2 4 off 0/4000064 current");
  EXPECT_EQ(Planned(catalog, "lsn:0/6000000"), "b4 2 on 0/50001F4 current");
  EXPECT_EQ(Planned(catalog, "before-xid:3"), "b2 4 on 0/20001F4 current");
  EXPECT_EQ(Planned(catalog, "time:004", 400), "b2 4 on 0/30001F4 current");
  EXPECT_EQ(Planned(catalog, "time:004", 410), "b4 2 on 0/40000A0 current");
  EXPECT_EQ(Planned(catalog, "backup:b4"), "b4 2 on 0/40000A0 current");
}

TEST(RecoveryPlan, RefusesWhatItCannotReachExactly) {
  const Catalog catalog = CatalogOf({BackupIn(2), BackupIn(6)}, {2, 3, 8});
  for (const char* target : {"latest", "lsn:0/4000001", "lsn:0/8000100"}) {
    EXPECT_TRUE(Planned(catalog, target).starts_with("The archive has a gap at 0/4000000"))
        << target;
  }
  EXPECT_TRUE(Planned(catalog, "time:003", 350).starts_with("The archive has a gap"));
  EXPECT_EQ(Planned(catalog, "lsn:0/2000001"), "No backup ends before it.");
  EXPECT_EQ(Planned(catalog, "backup:b6"),
            "The repository lacks the files or the WAL of that backup.");
  EXPECT_TRUE(Planned(catalog, "xid:8").ends_with("does not contain the end of transaction 8."));
  const auto unreadable = [](Lsn, Lsn, Lsn) -> Result<std::vector<WalEvent>> {
    return Status::Error("58030", "down");
  };
  EXPECT_EQ(PlanRecovery(CatalogOf({BackupIn(2)}, {2}), Target(), unreadable).status().sqlstate(),
            "58030");
}

TEST(RecoveryPlan, AScanVisitsEachRecordOnce) {
  std::vector<uint64_t> segments(20);
  std::iota(segments.rbegin(), segments.rend(), 1);
  std::vector<uint64_t> seen;
  const auto visit = [&](const WalEvent& event) {
    if (event.xid != 0) {
      seen.push_back(event.xid);
    }
    return true;
  };
  for (const auto scan : {ScanBackwards, ScanForwards}) {
    EXPECT_TRUE(scan(CatalogOf({}, segments), OneCommitEach, At(1, 1), At(21), visit).ok());
    EXPECT_EQ(std::exchange(seen, {}), segments);
    std::ranges::reverse(segments);
  }
}

TEST(RecoveryPlan, ADamagedSegmentIsAGapEvenAtTheEnd) {
  Catalog catalog = CatalogOf({BackupIn(2)}, {2, 3, 4});
  catalog.damaged = {SegmentName(2, 4)};
  catalog.TraceWal();
  EXPECT_TRUE(Planned(catalog, "latest").starts_with("The archive has a gap at 0/4000000"));
  EXPECT_EQ(Planned(catalog, "xid:3"), "b2 2 on 0/30001F4 current");
}

TEST(RecoveryPlan, FallsBackToTheFullBackupAndThenToAnOlderChain) {
  Catalog catalog = CatalogOf({BackupIn(2), BackupIn(3), BackupIn(4), BackupIn(5)}, {2, 3, 4, 5});
  catalog.backups[2].label = "b3_4";
  catalog.backups[3].label = "b3_5";
  catalog.Discard(catalog.backups[3]);
  EXPECT_EQ(Planned(catalog, "latest"), "b3 3 on 0/50001F4 current");
  catalog.Discard(catalog.backups[1]);
  EXPECT_EQ(Planned(catalog, "latest"), "b2 4 on 0/50001F4 current");
}

TEST(RecoveryPlan, ChecksWhereTheServerHasStopped) {
  RecoveryPlan plan;
  const auto accepts = [&](const std::string& side, const std::string& lsn) {
    return plan.CheckStop("LOG:  recovery stopping " + side + " WAL location (LSN) \"" + lsn + "\"")
        .ok();
  };
  plan.stop = StopPoint::After(Lsn(0x20));
  EXPECT_TRUE(accepts("after", "0/00000020"));
  EXPECT_FALSE(accepts("after", "0/28") || accepts("before", "0/20") || plan.CheckStop("").ok());
  plan.stop = StopPoint::Before(Lsn(0x21), Lsn(0x40));
  EXPECT_TRUE(accepts("before", "0/28"));
  EXPECT_FALSE(accepts("before", "0/20") || accepts("before", "0/48"));
}

}  // namespace
}  // namespace pgquorum::backup
