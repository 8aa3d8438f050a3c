// Rows mean the same after the entries of their transactions are gone.
#include "cachefusion/table/freezer.h"

#include <gtest/gtest.h>

#include <set>

#include "base/random.h"
#include "base/storage/errors.h"
#include "cachefusion/storage/segment_copy.h"
#include "cachefusion/table/test/table_world.h"

namespace pgquorum::fusion {
namespace {

using Rows = std::multiset<std::string>;

Rows Contents(TableSession& session) {
  session.Begin();
  const Result<std::vector<FoundRow>> found = session.Visible();
  session.End();
  EXPECT_TRUE(found.ok()) << found.status().ToString();
  Rows rows;
  for (const FoundRow& row : found.ok() ? found.value() : std::vector<FoundRow>()) {
    rows.insert(row.row);
  }
  return rows;
}

struct World {
  explicit World(FileSystem& fs) : life(fs) {
    EXPECT_TRUE(life.status.ok()) << life.status.ToString();
    EXPECT_TRUE(one.transactions.Resolve(life.report.control.oldest_unresolved, {}).ok());
  }

  RowAddress Insert(const std::string& row) {
    one.Begin();
    const RowAddress at = one.table.Insert(row, one.AsWriter()).value();
    EXPECT_TRUE(one.Commit().ok());
    return at;
  }
  static void Share(TableSession& session, RowAddress at) {
    session.Begin();
    EXPECT_TRUE(
        session.table.Lock(at, RowLock::kKeyShare, session.AsWriter(), session.visibility).ok());
  }
  void NextPage() { life.storage.shared().next_transaction += kEntriesPerPage; }

  // Every kind of word that a page can hold.
  void Fill() {
    EXPECT_TRUE(one.table.space().Create().ok());
    Insert("kept");
    const RowAddress shared = Insert("shared");
    const RowAddress deleted = Insert("deleted");
    const RowAddress spared = Insert("spared");
    Share(one, shared);
    Share(two, shared);
    EXPECT_TRUE(one.table.Remove(deleted, one.AsWriter(), one.visibility).ok());
    EXPECT_TRUE(one.table.overflow().Write(std::string(9000, 'c'), one.Child()).ok());
    EXPECT_TRUE(two.table.Remove(spared, two.AsWriter(), two.visibility).ok());
    EXPECT_TRUE(two.table.Insert("aborted", two.AsWriter()).ok());
    EXPECT_TRUE(two.table.overflow().Write(std::string(9000, 'a'), two.Child()).ok());
    EXPECT_TRUE(one.Commit().ok() && two.Abort().ok());
    NextPage();
  }

  Status Freeze(uint64_t limit) {
    const FreezeLimits limits = {{kInstance, limit}};
    Freezer freezer(life.storage, three.transactions, three.visibility, limits);
    Status status = life.storage.Checkpoint(limit);
    status = status.ok() ? freezer.Begin() : status;
    Result<bool> more = status.ok() ? Result<bool>(true) : status;
    while (more.ok() && more.value()) {
      more = freezer.Step();
    }
    return more.ok() ? freezer.Truncate(limits) : more.status();
  }
  uint32_t Truncated() { return life.storage.TruncatedTransactionPages(kInstance).value(); }

  Life life;
  std::vector<TxSlot> slots = std::vector<TxSlot>(3);
  TableSession one{life.storage, slots, 0};
  TableSession two{life.storage, slots, 1};
  TableSession three{life.storage, slots, 2};
};

Rows Expected() {
  return {"kept", "shared", "spared"};
}

class Freeze : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(MakeStorage(fs).ok());
    Restart();
    world->Fill();
  }
  // Nothing is cached afterwards.
  void Restart() {
    world.reset();
    world = std::make_unique<World>(fs);
  }
  uint64_t Ended() const { return world->one.transactions.OldestUnresolved(); }

  MemoryFileSystem fs;
  std::unique_ptr<World> world;
};

TEST_F(Freeze, RowsNeedNoEntryAfterwards) {
  ASSERT_TRUE(world->Freeze(Ended()).ok());
  Restart();
  EXPECT_EQ(world->Truncated(), 1U);
  EXPECT_TRUE(TransactionTable(world->life.storage, kInstance).Read(1).value().unwritten);
  EXPECT_EQ(Contents(world->one), Expected());
  ASSERT_TRUE(world->one.Vacuum().ok());
  std::size_t large = 0;
  for (uint32_t block = 0; block < world->one.table.space().Blocks().value(); ++block) {
    const auto page = world->life.storage.pages().Fetch({kAccounts, block}, LatchMode::kShared);
    large += page.value().header().kind == PageKind::kOverflow ? 1 : 0;
  }
  EXPECT_EQ(large, 2U) << "only the committed value is left";
}

TEST_F(Freeze, AMissedWordIsAnErrorAndNoRunningTransaction) {
  ASSERT_TRUE(world->life.storage.Checkpoint(Ended()).ok());
  ASSERT_TRUE(world->life.storage.TruncateTransactions(kInstance, 1).ok());
  Restart();
  world->one.Begin();
  EXPECT_EQ(world->one.Visible().status().sqlstate(), kErrDamaged);
}

TEST_F(Freeze, AnOldLockerBesideARunningOneLowersTheLimit) {
  const RowAddress at = world->Insert("locked");
  World::Share(world->one, at);
  world->NextPage();
  const uint64_t limit = world->life.storage.shared().next_transaction.load();
  World::Share(world->two, at);
  ASSERT_TRUE(world->one.Commit().ok());
  ASSERT_TRUE(world->Freeze(limit).ok());
  EXPECT_EQ(world->Truncated(), 1U);
  ASSERT_TRUE(world->two.Commit().ok() && world->Freeze(limit).ok());
  EXPECT_EQ(world->Truncated(), 2U);
}

TEST_F(Freeze, ASegmentThatIsRemovedMeanwhileStaysRemoved) {
  Storage& storage = world->life.storage;
  ASSERT_TRUE(storage.Checkpoint(Ended()).ok());
  Freezer freezer(storage, world->one.transactions, world->one.visibility, {{kInstance, Ended()}});
  ASSERT_TRUE(freezer.Begin().ok() && storage.RemoveSegment(kAccounts).ok());
  EXPECT_TRUE(freezer.Step().value());
  EXPECT_FALSE(freezer.Step().value());
  ASSERT_TRUE(storage.Checkpoint(Ended()).ok());
  EXPECT_EQ(storage.segments().List().value(), std::vector<uint64_t>{kInstance.value()});
}

TEST_F(Freeze, ABackupLeavesOutWhatIsGone) {
  ASSERT_TRUE(world->Freeze(Ended()).ok() && world->life.storage.RemoveSegment(kAccounts).ok());
  world->NextPage();
  ASSERT_TRUE(world->one.transactions.Abort(std::array{world->one.Child()}).ok());
  ASSERT_TRUE(world->life.storage.Checkpoint(1).ok() && fs.MakeDirectory("copy").ok());
  BackupCounters counters = {};
  SegmentCopy copy({fs, kDir}, {fs, "copy"}, world->life.storage.latches(), counters);
  ASSERT_TRUE(copy.Begin().ok());
  while (copy.Step().value()) {
  }
  EXPECT_EQ(counters.pages.load(), 2U);
  EXPECT_EQ(counters.total_bytes.load(), counters.bytes.load());
  EXPECT_EQ(SegmentStore(fs, "copy").Blocks(kInstance.value()).value(), 3U);
}

TEST(FreezeCrash, ChangesNoRowAtAnyOperation) {
  bool finished = false;
  for (uint64_t operation = 1; !finished; ++operation) {
    MemoryFileSystem fs;
    ASSERT_TRUE(MakeStorage(fs).ok());
    {
      World world(fs);
      world.Fill();
      fs.FailAt(fs.operations() + operation, MemoryFault::kCrash);
      finished = world.Freeze(world.one.transactions.OldestUnresolved()).ok();
    }
    Random random(operation);
    fs.PowerCycle(random, MemoryLoss::kRandom);
    World world(fs);
    ASSERT_EQ(Contents(world.one), Expected()) << "operation " << operation;
    EXPECT_TRUE(!finished || world.Truncated() == 1);
  }
}

}  // namespace
}  // namespace pgquorum::fusion
