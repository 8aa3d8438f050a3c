#include "backup/recovery_plan.h"

#include <gtest/gtest.h>

#include <numeric>

#include "backup/test/fixture.h"

namespace pgquorum::backup {
namespace {

// Segment n has the commit of transaction n, at the time "n" in three digits.
Result<std::vector<WalEvent>> OneCommitEach(Lsn from, Lsn end) {
  std::vector<WalEvent> events;
  for (uint64_t n = from.value() / kSegment; At(n) < end; ++n) {
    events.push_back({WalEvent::Kind::kCommit, At(n, 500), static_cast<uint32_t>(n),
                      std::to_string(1000 + n).substr(1), "", 0});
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
  for (const auto& [name, value] : plan.value().settings) {
    summary += " " + value;
  }
  return summary;
}

TEST(RecoveryPlan, ChoosesTheNewestBackupBeforeTheTarget) {
  const Catalog catalog = CatalogOf({BackupIn(2), BackupIn(4), BackupIn(8)}, {2, 3, 4, 5, 8, 9});
  EXPECT_EQ(Planned(catalog, "latest"), "b8 2 on 0/90001F4 current");
  EXPECT_EQ(Planned(catalog, "lsn:0/4000064"), "b2 4 off 0/4000064 current");
  EXPECT_EQ(Planned(catalog, "lsn:0/6000000"), "b4 2 on 0/50001F4 current");
  EXPECT_EQ(Planned(catalog, "before-xid:3"), "b2 4 off current 3");
  EXPECT_EQ(Planned(catalog, "time:004", 400), "b2 4 on 004+00 current");
  EXPECT_EQ(Planned(catalog, "backup:b4"), "b4 2 immediate on current");
}

TEST(RecoveryPlan, RefusesWhatItCannotReachExactly) {
  const Catalog catalog = CatalogOf({BackupIn(2), BackupIn(6)}, {2, 3, 8});
  for (const char* target : {"latest", "lsn:0/4000001", "lsn:0/8000100"}) {
    EXPECT_TRUE(Planned(catalog, target).starts_with("The archive has a gap at 0/4000000"))
        << target;
  }
  EXPECT_TRUE(Planned(catalog, "time:003", 350).starts_with("The archive has a gap"));
  EXPECT_EQ(Planned(catalog, "lsn:0/2000001"), "No backup ends before it.");
  EXPECT_EQ(Planned(catalog, "backup:b6"), "The archive lacks the WAL of that backup.");
  EXPECT_TRUE(Planned(catalog, "xid:8").ends_with("does not contain the end of transaction 8."));
  const auto unreadable = [](Lsn, Lsn) -> Result<std::vector<WalEvent>> {
    return Status::Error("58030", "down");
  };
  EXPECT_EQ(PlanRecovery(CatalogOf({BackupIn(2)}, {2}), Target(), unreadable).status().sqlstate(),
            "58030");
}

TEST(RecoveryPlan, AScanVisitsEachRecordOnce) {
  std::vector<uint64_t> segments(20);
  std::iota(segments.rbegin(), segments.rend(), 1);
  std::vector<uint64_t> seen;
  EXPECT_TRUE(ScanBackwards(CatalogOf({}, segments), OneCommitEach, At(1, 1), At(21),
                            [&](const WalEvent& event) {
                              seen.push_back(event.xid);
                              return true;
                            })
                  .ok());
  EXPECT_EQ(seen, segments);
}

}  // namespace
}  // namespace pgquorum::backup
