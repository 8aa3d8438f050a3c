#include "cachefusion/index/gist_tree.h"

#include <algorithm>
#include <numeric>

#include "cachefusion/index/test/index_fixture.h"

namespace pgquorum::fusion {
namespace {

// A key is an interval, padded so that a page holds few.
class Intervals final : public GistOperators {
 public:
  static std::string Make(uint64_t low, uint64_t high) {
    return Text(low) + Text(high) + std::string(600 + (low + high) % 3 * 200, ' ');
  }
  static uint64_t Low(std::string_view key) { return std::stoull(std::string(key.substr(0, 8))); }
  static uint64_t High(std::string_view key) { return std::stoull(std::string(key.substr(8, 8))); }
  static std::string Unite(std::string_view a, std::string_view b) {
    return Make(std::min(Low(a), Low(b)), std::max(High(a), High(b)));
  }

  Result<Choice> Choose(const char* page, std::string_view key) override {
    if (meanwhile) {
      std::exchange(meanwhile, nullptr)();
    }
    Choice choice;
    uint64_t least = UINT64_MAX;
    for (unsigned i = 1; i <= EntryCount(page); ++i) {
      const std::string_view old = EntryOn(page, i).key;
      const std::string both = Unite(old, key);
      if (const uint64_t growth = High(both) - High(old) + Low(old) - Low(both); growth < least) {
        least = growth;
        choice = {i, growth == 0 ? "" : both};
      }
    }
    return choice;
  }

  Result<Halves> Split(std::span<const std::string_view> keys, bool leaf) override {
    if (!leaf && fails_above_leaves) {
      return Status::Error("22000", "split failed");
    }
    std::vector<std::size_t> sorted(keys.size());
    std::iota(sorted.begin(), sorted.end(), 0);
    std::sort(sorted.begin(), sorted.end(), [&](auto a, auto b) { return keys[a] < keys[b]; });
    Halves halves;
    for (std::size_t i = 0; i < keys.size(); ++i) {
      Half& half = halves[2 * i / keys.size()];
      half.members.push_back(sorted[i]);
      half.key = Unite(half.key.empty() ? keys[sorted[i]] : half.key, keys[sorted[i]]);
    }
    return halves;
  }

  std::function<void()> meanwhile;  // runs once, between reading the root and latching
  bool fails_above_leaves = false;
};

class Gist : public Index {
 protected:
  Gist() { Create(); }
  GistTree Tree() { return {life_->storage, kIndex, S().transactions}; }

  Status Add() {
    const uint64_t row = next_++;
    const uint64_t point = random_.Below(100000);
    // Some keys are so long that a page splits into three.
    const std::string key =
        Intervals::Make(point, point) + std::string(row % 23 == 0 ? 6500 : 0, ' ');
    Status status = Tree().Insert(operators_, key, Row(row));
    if (status.ok()) {
      rows_.insert(row);
    }
    return status;
  }
  void AddMany(uint64_t count) {
    for (; count > 0; --count) {
      ASSERT_TRUE(Add().ok());
    }
  }
  // Rows are added while the vacuum looks at its first leaves.
  void RemoveBelow(uint64_t end, int additions = 0) {
    const auto dead = [&](std::span<const RowAddress> rows, std::vector<bool>& is_dead) {
      std::transform(rows.begin(), rows.end(), is_dead.begin(),
                     [&](RowAddress at) { return NumberOf(at) < end; });
      AddMany(additions-- > 0 ? 30 : 0);
      return Status::Ok();
    };
    ASSERT_TRUE(Tree().RemoveRows(dead).ok());
    rows_.erase(rows_.begin(), rows_.lower_bound(end));
  }
  // The rows that a search for their own key finds.
  void Collect(uint32_t block, uint64_t low, uint64_t high, std::multiset<uint64_t>& found) {
    GistTree tree = Tree();
    const char* page = tree.Read(block).value();
    for (unsigned i = 1; i <= EntryCount(page); ++i) {
      const uint64_t from = std::max(low, Intervals::Low(EntryOn(page, i).key));
      const uint64_t to = std::min(high, Intervals::High(EntryOn(page, i).key));
      if (SpecialOf(page).level > 0) {
        Collect(ChildOn(page, i), from, to, found);
      } else if (from <= to) {
        found.insert(NumberOf(EntryOn(page, i).at));
      }
    }
  }
  std::multiset<uint64_t> Findable() {
    EXPECT_EQ(Tree().Check([](const IndexEntry&) { return Status::Ok(); }).value().faults,
              std::vector<std::string>());
    std::multiset<uint64_t> found;
    Collect(kGistRoot, 0, UINT64_MAX, found);
    return found;
  }

  Random random_{7};
  Intervals operators_;
  std::multiset<uint64_t> rows_;
  uint64_t next_ = 0;
};

TEST_F(Gist, WritersAndVacuumOvertakeEachOther) {
  for (int round = 0; round < 40; ++round) {
    operators_.meanwhile = [&] {
      AddMany(random_.Below(30));
      RemoveBelow(rows_.empty() || round % 4 != 0 ? 0 : *rows_.begin() + rows_.size() / 3);
    };
    AddMany(5);
    ASSERT_EQ(Findable(), rows_) << round;
    if (round % 8 == 7) {
      RemoveBelow(next_, 3);
      ASSERT_TRUE(S().MoveHorizon().ok());
    }
  }
}

TEST_F(Gist, AReaderSeesEachRowOnceThroughSplits) {
  AddMany(100);
  const std::multiset<uint64_t> before = rows_;
  std::multiset<uint64_t> seen;
  const auto visit = [&](const IndexEntry& entry) {
    if (NumberOf(entry.at) < 100) {
      seen.insert(NumberOf(entry.at));
      AddMany(4);
    }
    return Status::Ok();
  };
  ASSERT_TRUE(Tree().Visit({}, visit).ok());
  EXPECT_EQ(seen, before);
}

TEST_F(Gist, EmptyLeavesAreUsedAgain) {
  AddMany(200);
  RemoveBelow(next_);
  const uint32_t blocks = Tree().Shape().value().blocks;
  ASSERT_TRUE(S().MoveHorizon().ok());
  AddMany(100);
  EXPECT_EQ(Tree().Shape().value().blocks, blocks);
  EXPECT_EQ(Findable(), rows_);
}

TEST_F(Gist, AnErrorChangesNothing) {
  EXPECT_EQ(Tree().Insert(operators_, std::string(8100, '0'), Row(0)).sqlstate(), "54000");
  operators_.fails_above_leaves = true;
  while (Add().ok()) {
  }
  EXPECT_EQ(Findable(), rows_);
}

TEST_F(Gist, PowerIsLost) {
  for (int round = 0; round < 8; ++round) {
    AddMany(20);
    ASSERT_TRUE(life_->storage.FlushRedo(life_->storage.redo().end()).ok());
    const std::multiset<uint64_t> durable = rows_;
    AddMany(30);
    session_.reset();
    life_.reset();
    fs_.PowerCycle(random_, MemoryLoss::kRandom);
    life_ = std::make_unique<Life>(fs_, MoreFrames());
    ASSERT_TRUE(life_->status.ok());
    session_ = std::make_unique<IndexSession>(life_->storage, slots_, 0);
    rows_ = Findable();
    ASSERT_TRUE(std::includes(rows_.begin(), rows_.end(), durable.begin(), durable.end()));
  }
}

}  // namespace
}  // namespace pgquorum::fusion
