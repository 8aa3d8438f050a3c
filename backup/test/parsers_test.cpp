#include <gtest/gtest.h>

#include "backup/pgbackrest_output.h"
#include "backup/recovery_plan.h"
#include "backup/repository.h"
#include "backup/test/fixture.h"

namespace pgquorum::backup {
namespace {

TEST(Location, BecomesOptions) {
  EXPECT_EQ(ParseLocation("/srv/my backups#1/").value(),
            (Options{{"repo1-path", "/srv/my backups#1"}}));
  EXPECT_EQ(ParseLocation("s3://b?region=eu-west-1&storage_class=standard").value(),
            (Options{{"repo1-type", "s3"},
                     {"repo1-path", "/"},
                     {"repo1-s3-bucket", "b"},
                     {"repo1-s3-region", "eu-west-1"},
                     {"repo1-s3-endpoint", "s3.eu-west-1.amazonaws.com"}}));
  EXPECT_EQ(ParseLocation("s3://b/p?endpoint=localhost:9000").value().at("repo1-storage-port"),
            "9000");
  for (const char* bad :
       {"", "backups", "/a/../b", "/a\n[global]", "/a ", "s3://", "s3://k:s@b/p", "s3://b/p?",
        "s3://b/p?key=1", "s3://b?endpoint=http://h", "s3://b?storage_class=glacier", "gs://b"}) {
    EXPECT_EQ(ParseLocation(bad).status().sqlstate(), "22023") << bad;
  }
  EXPECT_FALSE(FormatConfig({{"repo1-s3-key", "a\nrepo1-path=/"}}).ok());
}

TEST(Stanza, OnlyAForeignOneIsAdopted) {
  EXPECT_TRUE(CheckStanzaToAdopt("Main_15.a-b").ok());
  for (const char* bad : {"", "..", "a/b", "a b", "*", "prod-0123456789abcdef"}) {
    EXPECT_EQ(CheckStanzaToAdopt(bad).sqlstate(), "22023") << bad;
  }
}

TEST(Target, HasAKindAndAValue) {
  EXPECT_EQ(ParseTarget("SCN:1/A0").value().lsn, Lsn(0x1000000A0));
  EXPECT_EQ(ParseTarget("before-xid:4294967301").value().xid, 5U);
  EXPECT_EQ(ParseTarget("time:today 10:30").value().text, "today 10:30");
  for (const char* bad : {"", "latest:", "lsn:1", "lsn:1/1FFFFFFFF", "xid:-1", "xid:0",
                          "name:", "time:a\nb", "now"}) {
    EXPECT_EQ(ParseTarget(bad).status().sqlstate(), "22023") << bad;
  }
}

TEST(PgBackRestOutput, InfoAndListing) {
  Result<Catalog> catalog = ParseInfo(R"([{"repo": [{"status": {"code": 0}}],
      "db": [{"id": 1, "version": "15"}], "backup": [{"database": {"id": 1},
      "annotation": {"pgquorum_job": "4-5", "pgquorum_wal_segment_size": "1048576"},
      "archive": {"start": "000000030000000000000020"}, "info": {"size": 9, "repository": {"delta": 7}},
      "label": "L", "lsn": {"start": "0/2000028", "stop": "0/2000100"}, "prior": "P", "type": "diff",
      "timestamp": {"start": 10, "stop": 12}}]}])");
  ASSERT_TRUE(catalog.ok()) << catalog.status().ToString();
  EXPECT_EQ(catalog.value().backups[0],
            (BackupSet{"L", BackupKind::kDifferential, "P", "4-5", Timeline(3), Lsn(0x2000028),
                       Lsn(0x2000100), 10'000'000, 12'000'000, 0, 9, 7, Lsn(), false}));
  AddWalListing(
      "15-1/00000005.history\n15-1/7.probe\n15-1/0000000300000000\narchive.info\n"
      "15-1/0000000300000000/000000030000000000000020-ab.zst\n"
      "15-1/0000000300000000/000000030000000000000021-ab.zst.pgbackrest.tmp\n",
      catalog.value());
  EXPECT_EQ(catalog.value().wal_files,
            (Options{{"00000005.history", "15-1/00000005.history"},
                     {"000000030000000000000020",
                      "15-1/0000000300000000/000000030000000000000020-ab.zst"}}));
  EXPECT_EQ(catalog.value().history.timeline, Timeline(5));
  EXPECT_EQ(ParseInfo(R"([{"repo": [{"status": {"code": 99, "message": "no key"}}]}])")
                .status()
                .sqlstate(),
            "58030");
  EXPECT_EQ(ParseInfo("[]").status().sqlstate(), "XX001");
}

TEST(PgBackRestOutput, AMarkHoldsUntilAHigherTimelineComes) {
  const auto listed = [](const std::string& more) {
    Catalog catalog;
    catalog.segment_size = uint64_t{16} << 20;
    AddWalListing("/00000006.history\n/0000000C.history\n/x/0000000C0000000000000005-ab\n" + more,
                  catalog);
    return std::pair(catalog.history.timeline.value(), catalog.wal_files.size());
  };
  EXPECT_EQ(listed(""), std::pair(12U, std::size_t{3}));
  EXPECT_EQ(listed("/12.6.timeline\n"), std::pair(6U, std::size_t{1}));
  EXPECT_EQ(listed("/12.10.timeline\n/12.6.timeline\n").first, 10U);
  EXPECT_EQ(listed("/12.6.timeline\n/0000000E.history\n").first, 14U);
}

TEST(PgBackRestOutput, HistoryVerifyAndProgress) {
  EXPECT_EQ(ParseHistoryFile(Timeline(5), "1\t0/10\tno target\n\n# x\n3\t1/0\tat restore point\n")
                .value()
                .ancestors,
            (std::vector<failover::TimelineSwitch>{{Timeline(1), Lsn(16)},
                                                   {Timeline(3), Lsn(uint64_t{1} << 32)}}));
  for (const char* bad : {"", "1", "5\t0/1\n", "2\t0/1\n1\t0/2\n"}) {
    EXPECT_FALSE(ParseHistoryFile(Timeline(5), bad).ok()) << bad;
  }
  EXPECT_EQ(VerifyFindings("stanza: s\nstatus: ok\n  backup: x, status: valid"), "");
  EXPECT_EQ(VerifyFindings("stanza: s\nstatus: error\n  missing: 1\n"),
            "pgbackrest verify found errors: missing: 1");
  EXPECT_NE(VerifyFindings(""), "");
  EXPECT_EQ(LastPercent("file a (8KB, 3.10%) checksum\nfile b (8KB, 45.99%) che"), 45U);
  EXPECT_EQ(LastPercent("begin 2"), std::nullopt);
}

TEST(PgBackRestOutput, AnUpgradedStanzaOfAnotherTool) {
  Catalog catalog = ParseInfo(R"([{"repo": [{"status": {"code": 0}}],
      "db": [{"id": 1, "version": "14"}, {"id": 2, "version": "15"}],
      "backup": [{"database": {"id": 1}}, {"database": {"id": 2}, "error": true,
      "archive": {"start": "000000010000000000000002"}, "info": {"size": 9, "repository": {"delta": 7}},
      "label": "L", "lsn": {"start": "0/8000028", "stop": "0/8000100"}, "prior": null, "type": "full",
      "timestamp": {"start": 10, "stop": 12}}, {"database": {"id": 2}, "label": "offline"}]}])")
                        .value();
  EXPECT_EQ(catalog.segment_size, uint64_t{64} << 20);
  EXPECT_TRUE(catalog.with_bad_pages.contains("L"));
  EXPECT_EQ(catalog.unlisted_backups, 1U);
  AddWalListing("14-1/00000005.history\n15-2/3.40.cluster\n15-2/x/000000010000000000000002-ab.gz\n",
                catalog);
  EXPECT_EQ(catalog.descriptions, (std::map<uint64_t, Lsn>{{3, Lsn(40)}}));
  for (const std::string folders : {"L\nlatest\n", "latest\n"}) {
    AddBackupListing(folders, catalog);
    catalog.TraceWal();
    EXPECT_EQ(catalog.backups.at(0).wal_open, folders.starts_with("L"));
  }
}

}  // namespace
}  // namespace pgquorum::backup
