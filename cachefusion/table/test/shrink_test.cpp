// A table gives back the empty blocks at its end, and grows into them again.
#include <gtest/gtest.h>

#include "base/random.h"
#include "cachefusion/table/test/table_world.h"

namespace pgquorum::fusion {
namespace {

constexpr uint32_t kRows = 20;  // a page each

Status Fill(TableSession& session, char letter) {
  session.Begin();
  for (uint32_t i = 0; i < kRows; ++i) {
    const std::string row(5000, letter);
    if (Status status = session.table.Insert(row, session.AsWriter()).status(); !status.ok()) {
      return status;
    }
  }
  return session.Commit();
}

// All rows but the first.
Status Delete(TableSession& session) {
  session.Begin();
  const Result<std::vector<FoundRow>> rows = session.Visible();
  Status status = rows.status();
  for (std::size_t i = 1; status.ok() && i < rows.value().size(); ++i) {
    status =
        session.table.Remove(rows.value()[i].at, session.AsWriter(), session.visibility).status();
  }
  return status.ok() ? session.Commit() : status;
}

Status Truncate(TableSession& session) {
  const Status vacuumed = session.Vacuum();
  Result<bool> more = vacuumed.ok() ? Result<bool>(true) : vacuumed;
  while (more.ok() && more.value()) {
    more = session.table.space().Shrink();
  }
  return more.ok() ? session.table.space().CutFiles(1, session.transactions.OldestUnresolved())
                   : more.status();
}

std::size_t Count(TableSession& session, char letter) {
  session.Begin();
  const std::vector<FoundRow> rows = session.Visible().value();
  session.End();
  return static_cast<std::size_t>(
      std::ranges::count_if(rows, [&](const FoundRow& row) { return row.row[0] == letter; }));
}

class Shrink : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(MakeStorage(fs).ok());
    life = std::make_unique<Life>(fs);
    session = std::make_unique<TableSession>(life->storage, slots, 0);
    ASSERT_TRUE(session->table.space().Create().ok());
  }

  MemoryFileSystem fs;
  std::vector<TxSlot> slots = std::vector<TxSlot>(1);
  std::unique_ptr<Life> life;
  std::unique_ptr<TableSession> session;
};

TEST_F(Shrink, TheFileIsCutUnlessABackupRuns) {
  ASSERT_TRUE(Fill(*session, 'a').ok());
  ASSERT_TRUE(Delete(*session).ok());
  ASSERT_TRUE(life->storage.Checkpoint(1).ok());
  ASSERT_TRUE(life->storage.HoldRedo().ok());
  ASSERT_TRUE(Truncate(*session).ok());
  EXPECT_EQ(session->table.space().Blocks().value(), 3U);
  EXPECT_GT(life->storage.segments().Blocks(kAccounts).value(), kRows);
  life->storage.ReleaseRedo();
  ASSERT_TRUE(Truncate(*session).ok());
  EXPECT_EQ(life->storage.segments().Blocks(kAccounts).value(), 3U);
  EXPECT_EQ(Count(*session, 'a'), 1U);
}

TEST_F(Shrink, PassesAMapInBothDirections) {
  SegmentSpace& space = session->table.space();
  for (int round = 0; round < 2; ++round) {
    while (space.Blocks().value() < kMapEntries + 40) {
      ASSERT_TRUE(space.Extend().ok());
    }
    uint32_t rotating = 0;
    EXPECT_GT(space.Find(8000, kMapEntries + 5, rotating).value().value_or(0), kMapEntries + 2);
    while (space.Blocks().value() > kMapEntries - 40) {
      ASSERT_TRUE(space.Shrink().value());
    }
    ASSERT_TRUE(space.Note(kMapEntries + 5, 8000).ok());  // of somebody who is late
    EXPECT_LT(space.Find(8000, kMapEntries + 5, rotating).value().value_or(0), kMapEntries - 40);
  }
}

// Returns whether the second filling was acknowledged.
bool RefillUntilTheCrash(MemoryFileSystem& files, uint64_t operation) {
  std::vector<TxSlot> slots(1);
  Life life(files);
  TableSession session(life.storage, slots, 0);
  EXPECT_TRUE(session.table.space().Create().ok() && Fill(session, 'a').ok());
  EXPECT_TRUE(life.storage.Checkpoint(1).ok() && Delete(session).ok());
  files.FailAt(files.operations() + operation, MemoryFault::kCrash);
  return Truncate(session).ok() && Fill(session, 'b').ok();
}

TEST(ShrinkCrash, LosesNoRowAtAnyOperation) {
  bool acknowledged = false;
  for (uint64_t operation = 1; !acknowledged; ++operation) {
    MemoryFileSystem files;
    ASSERT_TRUE(MakeStorage(files).ok());
    acknowledged = RefillUntilTheCrash(files, operation);
    Random random(operation);
    files.PowerCycle(random, MemoryLoss::kRandom);
    Life life(files);
    ASSERT_TRUE(life.status.ok()) << life.status.ToString() << "; operation " << operation;
    std::vector<TxSlot> slots(1);
    TableSession session(life.storage, slots, 0);
    ASSERT_TRUE(session.transactions.Resolve(life.report.control.oldest_unresolved, {}).ok());
    EXPECT_EQ(Count(session, 'a'), 1U) << operation;
    const std::size_t refilled = Count(session, 'b');
    EXPECT_TRUE(refilled == kRows || (refilled == 0 && !acknowledged)) << operation;
  }
}

}  // namespace
}  // namespace pgquorum::fusion
