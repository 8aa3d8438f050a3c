#include "backup/retention.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <ctime>

#include "backup/test/fixture.h"

namespace pgquorum::backup {
namespace {

constexpr int64_t kFirstDay = 20'002;  // Sunday, 6 October 2024

// Full on Sundays. Its WAL is in the segment of the day's number.
BackupSet BackupOfDay(int64_t day, const std::vector<BackupSet>& earlier) {
  BackupSet backup = BackupIn(static_cast<uint64_t>(day));
  backup.started_us = backup.finished_us = day * kDayUs + kSecondUs;
  const std::time_t seconds = day * 86'400;
  std::tm parts = {};
  std::array<char, 16> date = {};
  std::strftime(date.data(), date.size(), "%Y%m%d", gmtime_r(&seconds, &parts));
  backup.label = date.data();
  if ((day - kFirstDay) % 7 != 0) {
    backup.kind = BackupKind::kIncremental;
    backup.parent = earlier.back().label;
  }
  backup.wal_end = At(100'000);
  backup.wal_open = true;
  return backup;
}

std::vector<BackupSet> Simulate(int64_t days, const RetentionPolicy& policy,
                                int64_t verified_day = 0) {
  std::vector<BackupSet> backups;
  for (int64_t day = kFirstDay; day < kFirstDay + days; ++day) {
    backups.push_back(BackupOfDay(day, backups));
    backups.back().verified_us = day == verified_day ? 1 : 0;
    const int64_t now_us = backups.back().finished_us + kSecondUs;
    const Expiry expiry = PlanExpiry(backups, policy, now_us);
    for (const std::string& label : expiry.labels) {
      EXPECT_EQ(std::ranges::count(backups, label, &BackupSet::parent), 0) << label;
      std::erase_if(backups, [&](const BackupSet& backup) { return backup.label == label; });
    }
    const BackupSet& oldest_with_wal = backups.at(backups.size() - expiry.with_wal);
    EXPECT_LE(oldest_with_wal.finished_us,
              std::max(now_us - policy.pitr_window_us, kFirstDay * kDayUs + kSecondUs));
    EXPECT_TRUE(!policy.pinned || oldest_with_wal.stop < policy.pinned);
  }
  return backups;
}

std::string FullLabels(const std::vector<BackupSet>& backups) {
  std::string labels;
  for (const BackupSet& backup : backups) {
    labels += backup.kind == BackupKind::kFull ? backup.label + " " : "";
  }
  return labels;
}

TEST(Retention, TenYearsLeaveSevenFourTwelveThree) {
  const std::vector<BackupSet> left = Simulate(3653, {7, 4, 12, 3, 7 * kDayUs, Lsn()});
  EXPECT_EQ(left.back().label, "20341006");
  EXPECT_EQ(
      FullLabels(left),
      "20321226 20331127 20331225 20340129 20340226 20340326 20340430 20340528 20340625 20340730 "
      "20340827 20340910 20340917 20340924 20341001 ");
  EXPECT_EQ(left.size(), 15U + 6 + 5);
}

TEST(Retention, KeepsThePinnedAndTheLastVerified) {
  EXPECT_EQ(FullLabels(Simulate(36, {1, 0, 0, 0, 0, At(kFirstDay + 15, 1)}, kFirstDay + 7)),
            "20241013 20241020 20241110 ");
}

TEST(Retention, KeepsEverythingWhileNothingCanBeRestored) {
  const Expiry expiry = PlanExpiry({BackupIn(1), BackupIn(2)}, {}, 999 * kDayUs);
  EXPECT_TRUE(expiry.labels.empty());
  EXPECT_EQ(expiry.with_wal, 2U);
}

}  // namespace
}  // namespace pgquorum::backup
