#include <gtest/gtest.h>

#include "backup/test/fixture.h"

namespace pgquorum::backup {
namespace {

TEST(Catalog, AGapEndsAWindow) {
  const Catalog catalog =
      CatalogOf({BackupIn(2), BackupIn(3), BackupIn(5), BackupIn(7)}, {2, 3, 4, 7, 8});
  EXPECT_EQ(catalog.backups[0].wal_end, At(5));
  EXPECT_FALSE(catalog.backups[2].restorable());
  const std::vector<RecoveryWindow> windows = RecoveryWindows(catalog.backups);
  ASSERT_EQ(windows.size(), 2U);
  EXPECT_EQ(windows[0].last->label, "b3");
  EXPECT_FALSE(windows[0].last->wal_open);
  EXPECT_EQ(windows[1].last->wal_end, At(9));
  EXPECT_TRUE(windows[1].last->wal_open);
}

TEST(Catalog, OnlyTheServerThatWroteItContinuesAnArchive) {
  const Catalog catalog = CatalogOf({BackupIn(2)}, {2, 3});
  EXPECT_TRUE(catalog.CheckContinuedBy({{}, Timeline(2), At(9)}).ok());
  EXPECT_TRUE(catalog.CheckContinuedBy({{{Timeline(2), At(4, 40)}}, Timeline(3), At(9)}).ok());
  EXPECT_FALSE(catalog.CheckContinuedBy({{{Timeline(2), At(3, 40)}}, Timeline(3), At(9)}).ok());
  EXPECT_FALSE(catalog.CheckContinuedBy({{{Timeline(1), At(5)}}, Timeline(3), At(9)}).ok());
}

TEST(Catalog, OnlyASiblingWithALowerIdNeedsAMark) {
  Catalog catalog;
  catalog.history = {{{Timeline(2), At(4)}}, Timeline(8), At(9)};
  catalog.highest_timeline = Timeline(8);
  EXPECT_EQ(catalog.MarkFor(Timeline(6)), (TimelineMark{Timeline(8), Timeline(6)}));
  for (const uint32_t id : {2U, 8U, 10U}) {
    EXPECT_EQ(catalog.MarkFor(Timeline(id)), std::nullopt) << id;
  }
}

TEST(Catalog, AbandonedWalAndBackupsDoNotCount) {
  Catalog catalog = CatalogOf({BackupIn(2), BackupIn(4)}, {2, 3, 4, 5});
  catalog.history = {{{Timeline(2), At(4, 100)}}, Timeline(5), Lsn()};
  catalog.TraceWal();
  EXPECT_EQ(catalog.backups[0].wal_end, At(4));
  catalog.wal_files.emplace(SegmentName(5, 4), "");
  catalog.TraceWal();
  EXPECT_EQ(catalog.backups[0].wal_end, At(5));
  EXPECT_FALSE(catalog.backups[1].restorable());
  EXPECT_EQ(catalog.Segments(At(3, 9), At(5)), std::vector({SegmentName(2, 3), SegmentName(5, 4)}));
}

TEST(Catalog, ALostHistoryFileIsAGap) {
  Catalog catalog = CatalogOf({BackupIn(2)}, {2, 3});
  catalog.wal_files.emplace(SegmentName(3, 4), "");
  catalog.TraceWal();
  EXPECT_EQ(catalog.backups[0].wal_end, At(4));
  EXPECT_FALSE(catalog.backups[0].wal_open);
}

TEST(Catalog, ABackupFollowsTheArchive) {
  const BackupSet traced = CatalogOf({BackupIn(2)}, {2}).backups[0];
  const auto followed = [&traced](const archive::Progress& progress) {
    BackupSet backup = traced;
    FollowArchive(progress, backup);
    return std::pair(backup.wal_end, backup.wal_open);
  };
  archive::Progress progress;
  progress.history = {{}, Timeline(2), At(9)};
  progress.gaps = {{At(1), At(2)}};
  EXPECT_EQ(followed(progress), std::pair(At(9), true));
  progress.gaps.push_back({At(5), At(7)});
  EXPECT_EQ(followed(progress), std::pair(At(5), false));
  progress.history = {{{Timeline(2), At(2, 100)}}, Timeline(3), At(9)};
  EXPECT_EQ(followed(progress), std::pair(Lsn(), false));
}

}  // namespace
}  // namespace pgquorum::backup
