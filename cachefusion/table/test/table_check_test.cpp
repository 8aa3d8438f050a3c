// Damaged pages are named by the check, which goes on behind them.
#include <gtest/gtest.h>

#include <memory>

#include "cachefusion/storage/format.h"
#include "cachefusion/table/table_check.h"
#include "cachefusion/table/test/table_world.h"

namespace pgquorum::fusion {
namespace {

class DamagedTable : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(MakeStorage(fs_).ok());
    Life life(fs_);
    ASSERT_TRUE(life.status.ok());
    TableSession session(life.storage, slots_, 0);
    ASSERT_TRUE(session.table.space().Create().ok());
    session.Begin();
    for (int i = 0; i < 40; ++i) {
      ASSERT_TRUE(session.table.Insert(NewRow(std::string(1000, 'r')), session.AsWriter()).ok());
    }
    ASSERT_TRUE(session.Commit().ok());
    ASSERT_GT(session.table.space().Blocks().value(), 6u);
    ASSERT_TRUE(life.storage.Close(session.transactions.OldestUnresolved()).ok());
  }

  // Overwrites half of a block.
  void Damage(uint32_t block) {
    std::string path = JoinPath(kDir, SegmentFileName(kAccounts, 0));
    std::unique_ptr<File> file = fs_.Open(path, OpenMode::kReadWrite).value();
    uint64_t middle = uint64_t{block} * kPageBytes + kPageBytes / 2;
    ASSERT_TRUE(file->Write(middle, std::string(kPageBytes / 2, '!')).ok());
  }

  // In a new life, which has nothing in its cache.
  std::vector<std::string> Look() {
    Life life(fs_);
    EXPECT_TRUE(life.status.ok());
    TableSession session(life.storage, slots_, 0);
    TableCheck check(life.storage, kAccounts);
    for (bool more = true; more;) {
      Result<bool> step = check.Step(session.visibility, session.transactions.Horizon());
      EXPECT_TRUE(step.ok()) << step.status().ToString();
      more = step.ok() && step.value();
    }
    EXPECT_EQ(check.damaged(), !check.faults().empty());
    EXPECT_TRUE(life.storage.Close(session.transactions.OldestUnresolved()).ok());
    return check.faults();
  }

  MemoryFileSystem fs_;
  std::vector<TxSlot> slots_ = std::vector<TxSlot>(2);
};

TEST_F(DamagedTable, AFileThatIsCutShortDoesNotReadAsEmpty) {
  const std::string name = SegmentFileName(kAccounts, 0);
  for (const uint32_t blocks : {4, 0}) {
    const std::unique_ptr<File> file = fs_.Open(JoinPath(kDir, name), OpenMode::kReadWrite).value();
    ASSERT_TRUE(file->Truncate(blocks * kPageBytes).ok());
    const std::string lost =
        "page " + std::to_string(blocks) + " of fusion segment " + name + " is lost";
    EXPECT_EQ(Look().at(0), lost);
    Life life(fs_);
    TableSession session(life.storage, slots_, 0);
    session.Begin();
    EXPECT_EQ(session.Visible().status().message(), lost);
    EXPECT_EQ(session.table.ReadVersion(RowAddress::Of(5, 1), {}).status().sqlstate(), "XX001");
    EXPECT_EQ(session.table.ReadVersion(RowAddress::Of(500, 1), {}).ok(), blocks != 0);
    session.End();
  }
}

TEST_F(DamagedTable, ALostOutcomeIsNoRunningTransaction) {
  Life life(fs_);
  const std::string name = SegmentFileName(kInstance.value(), 0);
  fs_.Overwrite(JoinPath(kDir, name), 0, std::string(kPageBytes, '\0'));
  TableSession session(life.storage, slots_, 0);
  EXPECT_EQ(session.transactions.Lookup(TxWord::Of(kInstance, 1)).status().message(),
            "page 0 of fusion segment " + name + " is lost");
  EXPECT_EQ(session.transactions.Lookup(session.Child()).value().state, TxState::kActive);
}

TEST_F(DamagedTable, EachPageIsNamedOnce) {
  EXPECT_EQ(Look(), std::vector<std::string>());
  for (uint32_t block : {1, 3, 5}) {  // the map, and pages of rows
    Damage(block);
  }
  std::vector<std::string> faults = Look();
  ASSERT_EQ(faults.size(), 3u);
  EXPECT_TRUE(faults[0].starts_with("page 1 of ")) << faults[0];
  EXPECT_TRUE(faults[1].starts_with("page 3 of ")) << faults[1];
  EXPECT_TRUE(faults[2].starts_with("page 5 of ")) << faults[2];
}

TEST_F(DamagedTable, WithoutItsHeaderNothingElseIsLookedFor) {
  Damage(0);
  Damage(3);
  std::vector<std::string> faults = Look();
  ASSERT_EQ(faults.size(), 1u);
  EXPECT_TRUE(faults[0].starts_with("page 0 of ")) << faults[0];
}

}  // namespace
}  // namespace pgquorum::fusion
