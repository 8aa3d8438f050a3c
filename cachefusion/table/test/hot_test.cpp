// HOT chains and pruning, against a model with an index of root slots.
#include <gtest/gtest.h>

#include <map>

#include "base/random.h"
#include "cachefusion/table/table_check.h"
#include "cachefusion/table/test/table_world.h"

namespace pgquorum::fusion {
namespace {

class Hot : public testing::Test {
 protected:
  static constexpr std::size_t kSessions = 3;

  void SetUp() override {
    ASSERT_TRUE(MakeStorage(fs_).ok());
    life_ = std::make_unique<Life>(fs_);
    for (std::size_t i = 0; i < kSessions; ++i) {
      sessions_.push_back(std::make_unique<TableSession>(life_->storage, slots_, i));
    }
    ASSERT_TRUE(Writer().table.space().Create().ok());
  }

  TableSession& Session(std::size_t index) { return *sessions_[index]; }
  TableSession& Writer() { return Session(0); }

  RowAddress Insert(const NewRow& row, std::size_t reserve = 0) {
    return Writer().table.Insert(row, Writer().AsWriter(), reserve).value();
  }

  Replaced Update(RowAddress address, NewRow row, bool same_keys = true) {
    row.same_keys = same_keys;
    TableSession& session = Writer();
    const Replaced replaced =
        session.table
            .Replace(address, row, RowLock::kNoKeyUpdate, session.AsWriter(), session.visibility)
            .value();
    EXPECT_EQ(replaced.touch.result, TouchResult::kOk);
    ++session.command;
    return replaced;
  }

  // As an index scan finds them.
  static std::vector<FoundRow> Fetch(TableSession& session, RowAddress root) {
    HotChainCopy chain;
    EXPECT_TRUE(session.table.ReadHotChain(root, chain).ok());
    std::vector<FoundRow> rows;
    for (std::size_t i = 0; i < chain.size(); ++i) {
      if (session.visibility.IsVisible(chain.header(i), {session.snapshot, session.command})
              .value()) {
        rows.push_back({RowAddress::Of(root.block(), chain.slot(i)),
                        std::string(chain.version(i).substr(kVersionHeaderBytes)),
                        ChainsOf(chain.version(i))});
      }
    }
    return rows;
  }

  std::vector<std::string> Faults() {
    TableCheck check(life_->storage, kAccounts);
    while (check.Step(Writer().visibility, Writer().transactions.Horizon()).value()) {
    }
    return check.faults();
  }

 private:
  MemoryFileSystem fs_;
  std::unique_ptr<Life> life_;
  std::vector<TxSlot> slots_ = std::vector<TxSlot>(kSessions);
  std::vector<std::unique_ptr<TableSession>> sessions_;
};

TEST_F(Hot, ARowStaysOnItsPageWithoutAVacuum) {
  Writer().Begin();
  const RowAddress root = Insert(std::string(100, 'a'));
  ASSERT_TRUE(Writer().Commit().ok());
  for (int i = 0; i < 2000; ++i) {
    Writer().Begin();
    const std::vector<FoundRow> rows = Fetch(Writer(), root);
    ASSERT_EQ(rows.size(), 1U);
    ASSERT_TRUE(Update(rows[0].at, std::string(100, 'b')).hot) << i;
    ASSERT_TRUE((i % 5 == 0 ? Writer().Abort() : Writer().Commit()).ok());
  }
  EXPECT_EQ(Writer().table.space().Blocks().value(), 3U);
}

TEST_F(Hot, InsertsLeaveTheReserveToUpdates) {
  Writer().Begin();
  const std::string row(1000, 'a');
  const RowAddress first = Insert(row, 4096);
  int on_its_page = 1;
  while (Insert(row, 4096).block() == first.block()) {
    ++on_its_page;
  }
  EXPECT_EQ(on_its_page, 3);
  ++Writer().command;
  EXPECT_TRUE(Update(first, row).hot);
  Insert(std::string(8000, 'x'), 4096);
}

// The dead version in front cannot go before its large value, and keeps those behind it linked.
TEST_F(Hot, AVersionWithALargeValueOfItsOwnAwaitsTheVacuum) {
  Writer().Begin();
  const ChainLink value =
      Writer().table.overflow().Write(std::string(20000, 'v'), Writer().AsWriter().word).value();
  const RowAddress root = Insert(NewRow("with", {&value, 1}));
  ASSERT_TRUE(Writer().Commit().ok());
  RowAddress latest = root;
  for (bool hot = true; hot;) {
    Writer().Begin();
    ASSERT_EQ(Fetch(Writer(), root).size(), 1U);
    const Replaced replaced = Update(latest, std::string(500, 'b'));
    ASSERT_EQ(replaced.pruned, 0U);
    latest = replaced.at;
    hot = replaced.hot;
    ASSERT_TRUE(Writer().Commit().ok());
  }
  EXPECT_EQ(Faults(), std::vector<std::string>());
  ASSERT_TRUE(Writer().Vacuum().ok());
  EXPECT_EQ(Faults(), std::vector<std::string>());
  EXPECT_TRUE(Writer().table.ReadVersion(root).value().empty());
}

TEST_F(Hot, ALargeValueSkipsAPageWithADeadSlot) {
  Writer().Begin();
  const RowAddress row = Insert("row");
  ASSERT_TRUE(Writer().Abort().ok());
  std::vector<RowAddress> dead;
  ASSERT_TRUE(Writer().table.CollectDead(row.block(), Scn(), Writer().visibility, {}, dead).ok());
  ASSERT_EQ(dead, std::vector{row});
  Writer().Begin();
  EXPECT_NE(Writer().table.overflow().Write("value", Writer().AsWriter().word).value().head,
            row.block());
}

class HotHistory : public Hot {
 protected:
  using Rows = std::map<char, std::string>;  // by their first byte
  static constexpr char kFirstUnlocked = 'c';

  // Each row that the session sees is behind exactly one entry.
  std::map<char, FoundRow> Scan(TableSession& session, const Rows& expected) {
    std::map<char, FoundRow> found;
    Rows rows;
    for (const auto& [root, key] : index_) {
      for (const FoundRow& row : Fetch(session, RowAddress::Of(root.first, root.second))) {
        EXPECT_EQ(row.row[0], key);
        EXPECT_TRUE(found.emplace(key, row).second);
        rows[key] = row.row;
      }
    }
    EXPECT_EQ(rows, expected);
    return found;
  }

  void Enter(RowAddress root, char key) {
    EXPECT_TRUE(index_.emplace(std::pair(root.block(), root.slot), key).second);
  }

  void Change(Random& random, Rows& rows) {
    const auto key = static_cast<char>('a' + random.Below(12));
    const std::map<char, FoundRow> found = Scan(Writer(), rows);
    rows[key] = key + std::to_string(random.Next()) + std::string(random.Below(900), 'x');
    if (!found.contains(key)) {
      Enter(Insert(rows[key]), key);
    } else if (key >= kFirstUnlocked && random.Chance(1, 12)) {
      rows.erase(key);
      EXPECT_TRUE(
          Writer().table.Remove(found.at(key).at, Writer().AsWriter(), Writer().visibility).ok());
    } else if (const Replaced made = Update(found.at(key).at, rows[key], random.Chance(5, 6));
               !made.hot) {
      Enter(made.at, key);
    } else {
      ++hot_updates;
      pruned += made.pruned;
    }
    ++Writer().command;
  }

  void Transact(Random& random, Rows& committed) {
    Writer().Begin();
    Writer().AsWriter();
    Rows rows = committed;
    for (uint64_t steps = random.Between(1, 4); steps > 0; --steps) {
      const Rows before = rows;
      Writer().Child();
      Change(random, rows);
      if (random.Chance(1, 5)) {
        EXPECT_TRUE(Writer().AbortChild().ok());
        rows = before;
      }
    }
    const bool commits = random.Chance(4, 5);
    EXPECT_TRUE((commits ? Writer().Commit() : Writer().Abort()).ok());
    committed = commits ? rows : committed;
  }

  void Vacuum() {
    TableSession& session = Writer();
    for (uint32_t block = 2; block < session.table.space().Blocks().value(); ++block) {
      std::vector<RowAddress> dead;
      const Scn horizon = session.transactions.Horizon();
      ASSERT_TRUE(session.table.CollectDead(block, horizon, session.visibility, {}, dead).ok());
      for (const RowAddress root : dead) {
        ASSERT_EQ(index_.erase({block, root.slot}), 1U);
        ASSERT_TRUE(session.table.RemoveDead(block, {root.slot}).ok());
      }
    }
  }

  std::size_t hot_updates = 0;
  std::size_t pruned = 0;

 private:
  std::map<std::pair<uint32_t, SlotNumber>, char> index_;
};

TEST_F(HotHistory, EverySnapshotFindsItsRowsThroughTheIndex) {
  Random random(5);
  Rows committed;
  std::map<std::size_t, Rows> readers;
  for (int round = 0; round < 1500 && !HasFailure(); ++round) {
    Transact(random, committed);
    for (const auto& [reader, rows] : readers) {
      Scan(Session(reader), rows);
    }
    if (const std::size_t reader = random.Between(1, 6); reader < kSessions) {
      EXPECT_TRUE(Session(reader).Commit().ok());
      Session(reader).Begin();
      readers[reader] = committed;
      for (const auto& [key, row] : Scan(Session(reader), committed)) {
        TableSession& session = Session(reader);
        if (key < kFirstUnlocked) {
          EXPECT_TRUE(
              session.table.Lock(row.at, RowLock::kKeyShare, session.AsWriter(), session.visibility)
                  .ok());
        }
      }
    }
    if (random.Chance(1, 60)) {
      Vacuum();
    }
    ASSERT_EQ(Faults(), std::vector<std::string>());
  }
  EXPECT_GT(hot_updates, 1000U);
  EXPECT_GT(pruned, 300U);
}

}  // namespace
}  // namespace pgquorum::fusion
