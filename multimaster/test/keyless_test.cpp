// Sites with one table without a key, made of a seed. They write, deliver in any order, put changes
// aside as dead letters, forget, copy from each other and join.
#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <map>
#include <set>
#include <vector>

#include "base/random.h"
#include "multimaster/keyless/history.h"

namespace pgquorum::replication::keyless {
namespace {

// What a server could get wrong.
enum class Defect {
  kNone,
  kArrivalsNeverReplay,  // an insert does not look for removals that have overtaken it
  kAnyRowIsTaken,        // a removal takes an equal row that is newer than itself
  kOnlyRemovalsKept,     // a replay does not keep which arrivals the rows no longer show
  kStampsOfRowsLost,     // a removal does not keep when its row had arrived
  kForgottenAtTheLine,   // entries are forgotten as soon as they are stable
  kCopiedTwice,          // the stream does not skip what a copy has brought
};

Digest ValueOf(uint64_t number) {
  return {static_cast<uint8_t>(number), static_cast<uint8_t>(number >> 8)};
}

Stamp StampAt(uint64_t time, std::size_t site) {
  return {Hlc(time), {SiteId(static_cast<uint16_t>(site + 1)), 1}};
}

struct Site {
  Facts facts;
  uint64_t places = 0;
  Defect defect = Defect::kNone;

  std::multiset<Digest> Rows(const Stamp& before = StampAt(UINT64_MAX, 0)) const {
    std::multiset<Digest> rows;
    for (const auto& [value, known] : facts) {
      int64_t count =
          std::ranges::count_if(known.rows, [&](const Row& row) { return row.written < before; });
      for (const Entry& entry : known.entries) {
        count += RowsGoneSince(entry, before);
      }
      for (; count > 0; --count) {
        rows.insert(value);
      }
    }
    return rows;
  }

  void Keep(Entry entry) {
    entry.place = ++places;
    facts[entry.value].entries.push_back(entry);
  }

  void Insert(const Digest& value, const Stamp& stamp) {
    facts[value].rows.push_back({stamp, ++places});
  }

  void Delete(const Digest& value, uint64_t place) {
    std::erase_if(facts[value].rows, [&](const Row& row) { return row.place == place; });
  }

  void Take(const Change& change, Row row) {
    Delete(*change.before, row.place);
    Keep(OrdinaryEntry(change, defect == Defect::kStampsOfRowsLost ? Stamp() : row.written));
  }

  void CarryOut(const Repair& repair, const Stamp& writer) {
    for (const Repair::Write& write : repair.deletes) {
      Delete(write.value, write.row.place);
    }
    for (const Repair::Write& write : repair.inserts) {
      Insert(write.value, writer);
    }
    for (auto& [value, known] : facts) {
      std::erase_if(known.entries, [&](const Entry& entry) {
        return std::ranges::count(repair.dropped, entry.place) > 0;
      });
    }
    for (const Entry& entry : repair.added) {
      if (defect != Defect::kOnlyRemovalsKept || entry.removal) {
        Keep(entry);
      }
    }
  }

  Facts Gather(const Change& change) {
    Facts linked;
    std::vector<Digest> open = {change.before.value_or(change.after.value_or(Digest()))};
    open.push_back(change.after.value_or(open.front()));
    for (std::size_t i = 0; i < open.size(); ++i) {
      if (const Digest value = open[i]; linked.emplace(value, facts[value]).second) {
        std::ranges::copy(LinkedValues(facts[value].entries, change.stamp),
                          std::back_inserter(open));
      }
    }
    return linked;
  }

  bool ApplyDirectly(const Change& change) {
    if (change.before) {
      const std::vector<Row>& rows = facts[*change.before].rows;
      const auto row = std::ranges::find_if(rows, [&](const Row& one) {
        return defect == Defect::kAnyRowIsTaken || MayTake(change, one.written);
      });
      if (row == rows.end()) {
        return false;
      }
      Take(change, *row);
    }
    if (change.after) {
      Insert(*change.after, change.stamp);
    }
    return true;
  }

  std::optional<Change> Apply(const Change& change) {
    const Facts linked = Gather(change);
    const bool careless = defect == Defect::kArrivalsNeverReplay && !change.before;
    if ((careless || !NeedsReplay(linked, change.stamp)) && ApplyDirectly(change)) {
      return std::nullopt;
    }
    const Repair repair = Replay(linked, change);
    CarryOut(repair, change.stamp);
    return repair.rival;
  }
};

class World {
 public:
  // `one_row`: the table has one row, which is only updated, to values that are all different.
  World(uint64_t seed, Defect defect, bool one_row)
      : random_(seed), defect_(defect), one_row_(one_row), values_(random_.Between(2, 12)) {
    for (std::size_t i = 0; i < kSites; ++i) {
      members_[i].site.defect = defect;
      for (uint64_t row = 0; i < present_ && row < (one_row ? 1 : seed % 4); ++row) {
        members_[i].site.Insert(ValueOf(row / 2), Stamp());
      }
    }
  }

  // Whether the sites end with the same rows, and agree on those at the stable line.
  bool Converges() {
    for (int step = 0; step < 150; ++step) {
      Step(random_.Below(present_), random_.Below(present_));
    }
    if (joining_) {
      Copy(kSites - 1, 0);
    }
    for (std::size_t to = 0; to < present_; ++to) {
      CatchUp(to);
    }
    const Site& first = members_[0].site;
    return std::all_of(members_.begin(), members_.begin() + present_, [&](const Member& member) {
      return member.site.Rows() == first.Rows() && member.site.Rows(line_) == first.Rows(line_);
    });
  }

  bool EndsWithTheLastUpdate() const {
    const std::multiset<Digest> rows = members_[0].site.Rows();
    return rows.size() == 1 && std::ranges::count(last_, *rows.begin(), &Change::after) > 0;
  }

 private:
  static constexpr std::size_t kSites = 4;
  using Transaction = std::vector<Change>;
  struct Member {
    Site site;
    std::array<std::deque<Transaction>, kSites> streams;
    std::vector<Change> dead_letters;
    std::set<Stamp> copied;
  };

  void Step(std::size_t site, std::size_t other) {
    const uint64_t dice = random_.Below(100);
    const bool complete = !joining_ || site + 1 < kSites;
    if (dice < 28 && complete) {
      Write(site);
    } else if (dice < 88) {
      Deliver(site, other, true);
    } else if (dice < 92) {
      Retry(site);
    } else if (dice < 96) {
      Forget(site);
    } else if (dice < 98 && site != other && (!joining_ || other + 1 < kSites)) {
      Copy(site, complete ? other : 0);
    } else if (dice == 99 && present_ < kSites) {
      CatchUp(0);
      ++present_;
      joining_ = true;
    }
    MoveLine();
  }

  void Write(std::size_t at) {
    Site& site = members_[at].site;
    Transaction transaction;
    const Stamp stamp = StampAt(++clock_, at);
    for (uint64_t n = random_.Between(1, 3); n > 0; --n) {
      const std::multiset<Digest> rows = site.Rows();
      Change change{stamp, false, std::nullopt, std::nullopt};
      if (!rows.empty() && (one_row_ || random_.Chance(3, 4))) {
        change.before = *std::next(rows.begin(), static_cast<long>(random_.Below(rows.size())));
      }
      if (one_row_ || !change.before || random_.Chance(2, 3)) {
        change.after = ValueOf(one_row_ ? ++updates_ : random_.Below(values_));
      }
      if (change.before) {
        const std::vector<Row>& equal = site.facts[*change.before].rows;
        const Row row = equal[random_.Below(equal.size())];
        change.own = row.written == stamp;
        site.Take(change, row);
      }
      if (change.after) {
        site.Insert(*change.after, stamp);
      }
      transaction.push_back(change);
    }
    last_ = transaction;
    for (std::size_t to = 0; to < present_; ++to) {
      if (to != at) {
        members_[to].streams[at].push_back(transaction);
      }
    }
  }

  void Deliver(std::size_t to, std::size_t from, bool may_fail) {
    Member& member = members_[to];
    if (member.streams[from].empty()) {
      return;
    }
    for (const Change& change : member.streams[from].front()) {
      if (member.copied.contains(change.stamp) && defect_ != Defect::kCopiedTwice) {
        continue;
      }
      if (may_fail && !one_row_ && random_.Chance(1, 30)) {
        member.dead_letters.push_back(change);
      } else {
        member.site.Apply(change);
      }
    }
    member.streams[from].pop_front();
  }

  void Retry(std::size_t at) {
    for (const Change& change : std::exchange(members_[at].dead_letters, {})) {
      members_[at].site.Apply(change);
    }
  }

  void CatchUp(std::size_t to) {
    for (std::size_t from = 0; from < kSites; ++from) {
      while (!members_[to].streams[from].empty()) {
        Deliver(to, from, false);
      }
    }
    Retry(to);
  }

  void MoveLine() {
    auto is_older = [&](const Change& change) { return change.stamp < next_line_; };
    for (const Member& member : members_) {
      if (joining_ || std::ranges::any_of(member.dead_letters, is_older) ||
          std::ranges::any_of(member.streams, [&](const auto& stream) {
            return !stream.empty() && is_older(stream.front().front());
          })) {
        return;
      }
    }
    earlier_line_ = std::exchange(line_, std::exchange(next_line_, StampAt(++clock_, 0)));
  }

  void Forget(std::size_t at) {
    const Stamp line = defect_ == Defect::kForgottenAtTheLine ? line_ : earlier_line_;
    for (auto& [value, known] : members_[at].site.facts) {
      std::erase_if(known.entries, [&](const Entry& entry) { return entry.stamp < line; });
      for (Row& row : known.rows) {
        row.written = row.written < line_ ? Stamp() : row.written;
      }
    }
  }

  void Copy(std::size_t to, std::size_t from) {
    Retry(from);
    Member& member = members_[to];
    const Facts& theirs = members_[from].site.facts;
    CopyScope scope{line_, joining_ && to + 1 == kSites, {}};
    for (const Change& change : member.dead_letters) {
      scope.held.insert(change.stamp);
    }
    for (const auto& [value, known] : theirs) {
      member.site.facts.try_emplace(value);
    }
    member.site.CarryOut(Merge(member.site.facts, theirs, scope), Stamp());
    member.copied.merge(TransactionsOf(theirs, line_));
    joining_ = joining_ && !scope.initial;
  }

  Random random_;
  Defect defect_;
  bool one_row_;
  uint64_t values_;
  std::array<Member, kSites> members_;
  std::size_t present_ = kSites - 1;
  bool joining_ = false;  // the last site has not made its copy
  uint64_t clock_ = 1;
  uint64_t updates_ = 0;
  Transaction last_;
  Stamp earlier_line_;
  Stamp line_ = StampAt(1, 0);
  Stamp next_line_ = line_;
};

constexpr uint64_t kSeeds = 500;

TEST(Keyless, SitesConverge) {
  for (uint64_t seed = 0; seed < kSeeds; ++seed) {
    ASSERT_TRUE(World(seed, Defect::kNone, false).Converges()) << "seed " << seed;
  }
}

TEST(Keyless, OneRowStaysOneRow) {
  for (uint64_t seed = 0; seed < kSeeds / 10; ++seed) {
    World world(seed, Defect::kNone, true);
    ASSERT_TRUE(world.Converges() && world.EndsWithTheLastUpdate()) << "seed " << seed;
  }
}

TEST(Keyless, DefectsAreCaught) {
  for (Defect defect :
       {Defect::kArrivalsNeverReplay, Defect::kAnyRowIsTaken, Defect::kOnlyRemovalsKept,
        Defect::kStampsOfRowsLost, Defect::kForgottenAtTheLine, Defect::kCopiedTwice}) {
    uint64_t seed = 0;
    while (seed < kSeeds && World(seed, defect, false).Converges()) {
      ++seed;
    }
    EXPECT_LT(seed, kSeeds) << "defect " << static_cast<int>(defect);
  }
}

constexpr uint64_t kNone = 0;

// By another site each time. Values are numbers.
Change At(uint64_t time, uint64_t before, uint64_t after) {
  auto value = [](uint64_t n) { return n == kNone ? std::nullopt : std::optional(ValueOf(n)); };
  return {StampAt(time, time), false, value(before), value(after)};
}

void ExpectInEveryOrder(const std::vector<uint64_t>& rows, std::vector<Change> changes,
                        const std::vector<uint64_t>& result) {
  std::multiset<Digest> expected;
  std::ranges::transform(result, std::inserter(expected, expected.end()), ValueOf);
  do {
    Site site;
    for (uint64_t row : rows) {
      site.Insert(ValueOf(row), Stamp());
    }
    for (const Change& change : changes) {
      site.Apply(change);
    }
    EXPECT_EQ(site.Rows(), expected) << "first " << changes.front().stamp.hlc.value();
  } while (std::ranges::next_permutation(changes).found);
}

TEST(Keyless, TheLaterChangeOfARowWins) {
  ExpectInEveryOrder({1}, {At(1, 1, 2), At(2, 1, 3), At(3, 1, 4), At(4, 2, 5)}, {5});
  ExpectInEveryOrder({1}, {At(1, 1, 2), At(2, 1, 2)}, {2});
  ExpectInEveryOrder({1}, {At(1, 1, 2), At(2, 1, kNone)}, {});
  ExpectInEveryOrder({1}, {At(1, 1, kNone), At(2, 1, 2)}, {2});
}

TEST(Keyless, EqualRowsAreCounted) {
  ExpectInEveryOrder({}, {At(1, kNone, 1), At(2, kNone, 1), At(3, 1, kNone)}, {1});
  ExpectInEveryOrder({1, 1, 1}, {At(1, 1, kNone), At(2, 1, kNone)}, {1});
  ExpectInEveryOrder({1}, {At(1, 1, kNone), At(2, 1, kNone), At(3, kNone, 1)}, {1});
}

TEST(Keyless, BothSitesNameTheRival) {
  for (const auto& [first, second] :
       {std::pair(At(1, 1, 2), At(2, 1, 3)), std::pair(At(2, 1, 3), At(1, 1, 2))}) {
    Site site;
    site.Insert(ValueOf(1), Stamp());
    EXPECT_EQ(site.Apply(first), std::nullopt);
    EXPECT_EQ(site.Apply(second), first);
  }
}

}  // namespace
}  // namespace pgquorum::replication::keyless
