#include "cachefusion/table/visibility_map.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "base/random.h"
#include "cachefusion/table/test/table_world.h"

namespace pgquorum::fusion {
namespace {

// One transaction, or a vacuum.
Status ChangeAtRandom(TableSession& session, Random& random) {
  if (random.Below(3) == 0) {
    const Status vacuumed = session.Vacuum();
    return vacuumed.ok() ? session.table.space().Shrink().status() : vacuumed;
  }
  session.Begin();
  const Result<std::vector<FoundRow>> rows = session.Visible();
  if (!rows.ok()) {
    return rows.status();
  }
  TableStore& table = session.table;
  const Writer writer = session.AsWriter();
  const std::string row(random.Between(100, 4000), 'r');
  const uint64_t kind = random.Below(rows.value().empty() ? 2 : 6);
  const RowAddress at =
      kind < 2 ? RowAddress() : rows.value()[random.Below(rows.value().size())].at;
  Status status;
  if (kind == 0) {
    status = table.Insert(row, writer).status();
  } else if (kind == 1) {
    const Result<ChainLink> chain = table.overflow().Write(std::string(9000, 'v'), writer.word);
    status =
        chain.ok() ? table.Insert({row, {&chain.value(), 1}}, writer).status() : chain.status();
  } else if (kind == 2) {
    status = table.Remove(at, writer, session.visibility).status();
  } else if (kind == 3) {
    status = table.Lock(at, RowLock::kUpdate, writer, session.visibility).status();
  } else {
    status = table.Replace(at, row, RowLock::kUpdate, writer, session.visibility).status();
  }
  if (!status.ok()) {
    return status;
  }
  return random.Below(4) == 0 ? session.Abort() : session.Commit();
}

void ExpectMapAgrees(TableSession& session) {
  VisibilityMap map = session.table.all_visible();
  for (uint32_t block = 2; block < session.table.space().Blocks().value(); ++block) {
    EXPECT_TRUE(map.Verify(block, session.visibility).value()) << block;
  }
  session.Begin();
  const MarkedPages marked = map.Read(1).value();
  const std::vector<FoundRow> rows = session.Visible().value();
  EXPECT_EQ(
      std::ranges::count_if(rows, [&](const FoundRow& row) { return marked.Has(row.at.block()); }),
      static_cast<int64_t>(marked.rows));
  session.End();
}

// `entries` stand for the copies of index leaves that the reader has made since its snapshot.
// Returns how many of them the map has vouched for.
int ExpectMapShowsNoMore(TableSession& reader, std::vector<RowAddress>& entries) {
  std::vector<char> page(kPageBytes);
  for (uint32_t block = 2; block < reader.table.space().Blocks().value(); ++block) {
    const bool rows = reader.table.ReadPage(block, page.data()).value();
    for (SlotNumber slot = 1; rows && slot <= SlotCount(page.data()); ++slot) {
      if (!VersionAt(page.data(), slot).empty() ||
          StateOfSlot(page.data(), slot) == SlotState::kDead) {
        entries.push_back(RowAddress::Of(block, slot));
      }
    }
  }
  const std::vector<FoundRow> rows = reader.Visible().value();
  int vouched = 0;
  for (const RowAddress at : entries) {
    if (reader.table.all_visible().IsAllVisible(at.block(), reader.snapshot).value()) {
      EXPECT_TRUE(std::ranges::any_of(rows, [&](const FoundRow& row) { return row.at == at; }));
      ++vouched;
    }
  }
  return vouched;
}

TEST(AllVisible, VouchesOnlyForRowsThatTheSnapshotSees) {
  for (uint64_t seed = 1; seed <= 5; ++seed) {
    MemoryFileSystem files;
    ASSERT_TRUE(MakeStorage(files).ok());
    Life life(files);
    std::vector<TxSlot> slots(2);
    TableSession writer(life.storage, slots, 0);
    TableSession reader(life.storage, slots, 1);
    ASSERT_TRUE(writer.table.space().Create().ok());
    Random random(seed);
    int vouched = 0;
    for (int scan = 0; scan < 60; ++scan) {
      reader.Begin();
      std::vector<RowAddress> entries;
      for (int step = 0; step < 4; ++step) {
        vouched += ExpectMapShowsNoMore(reader, entries);
        ASSERT_TRUE(ChangeAtRandom(writer, random).ok());
        ExpectMapAgrees(writer);
      }
      reader.End();
    }
    EXPECT_GT(vouched, 100);
    ASSERT_TRUE(writer.Vacuum().ok() && writer.Vacuum().ok());
    const uint32_t blocks = writer.table.space().Blocks().value();
    EXPECT_FALSE(VacuumScan(life.storage, kAccounts, blocks, true).Next().value());
  }
}

TEST(AllVisible, AgreesWithThePagesAfterAPowerLoss) {
  for (uint64_t operation = 1; operation <= 80; ++operation) {
    MemoryFileSystem files;
    ASSERT_TRUE(MakeStorage(files).ok());
    Random random(operation);
    {
      Life life(files);
      std::vector<TxSlot> slots(1);
      TableSession session(life.storage, slots, 0);
      ASSERT_TRUE(session.table.space().Create().ok() && life.storage.Checkpoint(1).ok());
      files.FailAt(files.operations() + operation, MemoryFault::kCrash);
      while (ChangeAtRandom(session, random).ok() &&
             (random.Below(16) != 0 || life.storage.Checkpoint(1).ok())) {
      }
    }
    files.PowerCycle(random, MemoryLoss::kRandom);
    Life life(files);
    ASSERT_TRUE(life.status.ok()) << life.status.ToString();
    std::vector<TxSlot> slots(1);
    TableSession session(life.storage, slots, 0);
    ASSERT_TRUE(session.transactions.Resolve(life.report.control.oldest_unresolved, {}).ok());
    ExpectMapAgrees(session);
    EXPECT_TRUE(life.report.control.visibility_map ||
                session.table.all_visible().Read(1).value().entries.none());
  }
}

}  // namespace
}  // namespace pgquorum::fusion
