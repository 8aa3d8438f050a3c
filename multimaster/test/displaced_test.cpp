// Three sites with parents and children that have unique values, as their servers keep them: rows,
// tombstones, and what is kept of displaced rows. In whatever order they hear of each other, they
// end with the rows that the rule says (conflict/constraints.h), and each with its own stamp.
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <map>
#include <set>
#include <string>
#include <tuple>
#include <vector>

#include "base/random.h"
#include "multimaster/conflict/by_stamp.h"
#include "multimaster/conflict/constraints.h"
#include "multimaster/conflict/kept.h"
#include "multimaster/conflict/kept_format.h"

#include "base/pure.h"

namespace pgquorum::replication {
namespace {

constexpr std::size_t kParents = 0;
constexpr std::size_t kChildren = 1;
constexpr std::size_t kTables = 2;

// Parents have a unique value; children refer to one by their first column, and have two.
std::vector<std::size_t> UniqueColumns(std::size_t table) {
  return table == kParents ? std::vector<std::size_t>{0} : std::vector<std::size_t>{1, 2};
}

struct Place {
  std::size_t table;
  std::string key;
  auto operator<=>(const Place&) const = default;
};

struct Statement {
  Place place;
  Operation operation;
  Image image;
  Stamp stamp;
};

// What happens to what does not go together (server/apply_row.h).
enum class Discord : uint8_t { kRaise, kSettle, kYield };

class Site {
 public:
  explicit Site(uint16_t number) : origin_{SiteId(number), 1} { policy_.columns = 3; }

  // A user's statement, unless this site knows that it cannot be. The guard of such a table notes
  // deletions, and nothing else.
  std::optional<Statement> Write(Random& random, uint64_t now) {
    Place place{random.Below(2), std::to_string(random.Below(5))};
    Statement written{place, Operation::kInsert, {}, {Hlc(now), origin_}};
    bool live = rows_.contains(place);
    if (live && random.Chance(1, 3)) {
      written.operation = Operation::kDelete;
      if (!Children(place).empty()) {
        return std::nullopt;
      }
      rows_.erase(place);
      tombstones_[place] = written.stamp;
      return written;
    }
    written.operation = live ? Operation::kUpdate : Operation::kInsert;
    for (int i = 0; i < 3; ++i) {
      written.image.push_back(Value::Of(std::to_string(random.Below(4))));
    }
    if (!HasParent(place.table, written.image) || !Rivals(place, written.image).empty()) {
      return std::nullopt;
    }
    rows_[place] = {++writers_, written.stamp, written.image, {}};
    return written;
  }

  void Take(const Statement& statement) {
    for (Discord discord : {Discord::kRaise, Discord::kSettle, Discord::kYield}) {
      Site before = *this;
      bool by_state = discord != Discord::kRaise || kept_.contains(statement.place);
      if (by_state ? TakeByState(statement, discord) : TakeByStamp(statement)) {
        return;
      }
      *this = before;
    }
    FAIL() << "a row that yields goes with all others";
  }

  // One round through the displaced rows, the highest first. Whether something has changed.
  bool Return() {
    std::vector<std::pair<Stamp, Place>> waiting;
    for (const auto& [place, kept] : kept_) {
      waiting.emplace_back(DecodeKept(kept, nullptr).value().newest->stamp, place);
    }
    std::sort(waiting.begin(), waiting.end(), [](const auto& a, const auto& b) {
      return Outranks(a.first, a.second.key, b.first, b.second.key);
    });
    bool changed = false;
    for (const auto& [stamp, place] : waiting) {
      Site before = *this;
      RowState known = Known(place);
      Decision decision = Learn(known, RowState(), Around()).value();
      if (!Put(place, decision, stamp, Discord::kSettle)) {
        *this = before;
      }
      changed = changed || !kept_.contains(place);
    }
    return changed;
  }

  const std::map<Place, TableRow>& rows() const { return rows_; }
  const std::map<Place, Kept>& kept() const { return kept_; }

 private:
  Surroundings Around() const { return {policy_, Stamp(), folds_, StableLine()}; }

  bool HasParent(std::size_t table, const Image& image) const {
    return table == kParents || image[0].data == "0" || rows_.contains({kParents, image[0].data});
  }
  std::vector<Place> Children(const Place& parent) const {
    std::vector<Place> found;
    for (const auto& [place, row] : rows_) {
      if (parent.table == kParents && place.table == kChildren && parent.key != "0" &&
          row.image[0].data == parent.key) {
        found.push_back(place);
      }
    }
    return found;
  }
  std::vector<Place> Rivals(const Place& own, const Image& image) const {
    std::vector<Place> found;
    for (const auto& [place, row] : rows_) {
      for (std::size_t column : UniqueColumns(own.table)) {
        bool taken = row.image[column] == image[column];
        if (place.table == own.table && place != own && taken &&
            (found.empty() || found.back() != place)) {
          found.push_back(place);
        }
      }
    }
    return found;
  }

  RowState Known(const Place& place) const {
    auto kept = kept_.find(place);
    auto row = rows_.find(place);
    RowState state = Load(kept == kept_.end() ? nullptr : &kept->second,
                          row == rows_.end() ? nullptr : &row->second, Around())
                         .value();
    auto tombstone = tombstones_.find(place);
    if (tombstone != tombstones_.end()) {
      Version deletion;
      deletion.stamp = tombstone->second;
      deletion.dot = DotOf(deletion.stamp);
      deletion.deleted = true;
      RowState deleted;
      deleted.deleted = deletion;
      EXPECT_TRUE(Join(state, deleted, policy_.shape(), folds_).ok());
    }
    return state;
  }

  // What refers to a row that has gone goes as well, or it may not go.
  bool Remove(const Place& place, Discord discord) {
    rows_.erase(place);
    for (const Place& child : Children(place)) {
      if (discord == Discord::kRaise) {
        return false;
      }
      Displace(child, discord);
    }
    return true;
  }
  void Displace(const Place& place, Discord discord) {
    kept_[place] = {0, Stamp(), EncodeKept(Known(place), nullptr)};
    Remove(place, discord);
  }
  bool MakeRoom(const Place& place, const Presented& row) {
    std::vector<Place> rivals = Rivals(place, row.image);
    for (const Place& rival : rivals) {
      if (!Outranks(row.stamp, place.key, rows_.at(rival).stamp, rival.key)) {
        return false;
      }
    }
    for (const Place& rival : rivals) {
      Displace(rival, Discord::kSettle);
    }
    return true;
  }

  bool TakeByStamp(const Statement& statement) {
    auto row = rows_.find(statement.place);
    StampedRow known{row != rows_.end(), {}, {}};
    known.written = known.live ? row->second.stamp : Stamp();
    auto tombstone = tombstones_.find(statement.place);
    known.deleted = tombstone == tombstones_.end() ? Stamp() : tombstone->second;
    StampVerdict verdict =
        DecideByStamp(known, {statement.operation, statement.stamp, std::nullopt}).value();
    if (verdict.keep_tombstone) {
      tombstones_[statement.place] = statement.stamp;
    }
    if (verdict.action == TableAction::kDelete) {
      return Remove(statement.place, Discord::kRaise);
    }
    if (verdict.action == TableAction::kNone) {
      return true;
    }
    rows_[statement.place] = {++writers_, statement.stamp, statement.image, {}};
    return HasParent(statement.place.table, statement.image) &&
           Rivals(statement.place, statement.image).empty();
  }

  bool TakeByState(const Statement& statement, Discord discord) {
    Change change;
    change.operation = statement.operation;
    change.version.stamp = statement.stamp;
    change.version.dot = DotOf(statement.stamp);
    change.version.deleted = statement.operation == Operation::kDelete;
    change.version.image = statement.image;
    return Put(statement.place, Decide(Known(statement.place), change, Around()).value(),
               statement.stamp, discord);
  }

  // As the server carries a decision out (server/apply_kept.cpp). False: it violates something.
  bool Put(const Place& place, const Decision& decision, const Stamp& stamp, Discord discord) {
    const Presented& row = decision.row;
    auto here = rows_.find(place);
    Showing showing =
        HowToShow(decision, here == rows_.end() ? nullptr : &here->second, stamp, false);
    bool aside = showing == Showing::kLater;
    if (showing == Showing::kWrite && discord != Discord::kRaise) {
      aside = discord == Discord::kYield || !MakeRoom(place, row);
    }
    if (aside) {
      kept_[place] = {0, Stamp(), EncodeKept(decision.after, nullptr)};
      return Remove(place, discord);
    }
    kept_.erase(place);
    if (!row.live) {
      if (decision.after.deleted->stamp == stamp) {
        tombstones_[place] = stamp;
      }
      return Remove(place, discord);
    }
    if (showing == Showing::kWrite) {
      rows_[place] = {++writers_, stamp, row.image, {}};
    }
    return HasParent(place.table, row.image) && Rivals(place, row.image).empty();
  }

  Origin origin_;
  TablePolicy policy_;
  crdt::FoldTable folds_;
  uint32_t writers_ = 0;
  std::map<Place, TableRow> rows_;
  std::map<Place, Stamp> tombstones_;
  std::map<Place, Kept> kept_;
};

// Table, key and time of each row that is shown.
using Rows = std::set<std::tuple<std::size_t, std::string, uint64_t>>;

// Of each row the newest write; then who goes with whom, parents first.
Rows Wanted(const std::vector<Statement>& all) {
  std::map<Place, const Statement*> newest;
  for (const Statement& one : all) {
    const Statement*& known = newest[one.place];
    known = known == nullptr || one.stamp > known->stamp ? &one : known;
  }
  std::map<Place, Stamp> shown;
  for (std::size_t table = 0; table < kTables; ++table) {
    std::vector<UniqueClaims> claims;
    for (const auto& [place, one] : newest) {
      bool orphan = table == kChildren && one->operation != Operation::kDelete &&
                    one->image[0].data != "0" && !shown.contains({kParents, one->image[0].data});
      if (place.table == table && one->operation != Operation::kDelete && !orphan) {
        claims.push_back({place.key, one->stamp, {}});
        for (std::size_t column : UniqueColumns(table)) {
          claims.back().values.emplace_back(one->image[column].data);
        }
        shown[place] = one->stamp;
      }
    }
    for (const UniqueLoss& loss : DecideUnique(claims, UniqueRule::kDisplace)) {
      shown.erase({table, claims[loss.loser].key});
    }
  }
  Rows rows;
  for (const auto& [place, stamp] : shown) {
    rows.emplace(place.table, place.key, stamp.hlc.value());
  }
  return rows;
}

Rows Shown(const Site& site) {
  Rows rows;
  for (const auto& [place, row] : site.rows()) {
    rows.emplace(place.table, place.key, row.stamp.hlc.value());
  }
  return rows;
}

TEST(DisplacedRows, AreTheSameInWhateverOrderSitesHear) {
  std::size_t displaced = 0;
  for (uint64_t seed = 1; seed <= 3'000 && !testing::Test::HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    Random random(seed);
    std::vector<Site> sites = {Site(1), Site(2), Site(3)};
    std::array<std::vector<Statement>, 3> written;
    std::array<std::array<std::size_t, 3>, 3> heard{};
    uint64_t now = 10;
    auto hear = [&](std::size_t at, std::size_t from) {
      bool more = at != from && heard[at][from] < written[from].size();
      if (more) {
        sites[at].Take(written[from][heard[at][from]++]);
      }
      return more;
    };
    for (int step = 0; step < 120; ++step) {
      std::size_t at = random.Below(3);
      if (random.Chance(1, 2)) {
        if (std::optional<Statement> one = sites[at].Write(random, ++now)) {
          written[at].push_back(*one);
        }
      } else if (random.Chance(1, 8)) {
        sites[at].Return();
      } else {
        hear(at, random.Below(3));
      }
    }
    std::vector<Statement> all;
    for (const std::vector<Statement>& some : written) {
      all.insert(all.end(), some.begin(), some.end());
    }
    for (std::size_t at = 0; at < 3; ++at) {
      while (heard[at][0] + heard[at][1] + heard[at][2] + written[at].size() < all.size()) {
        hear(at, random.Below(3));
      }
      int rounds = 0;
      while (sites[at].Return()) {
        ASSERT_LT(++rounds, 50);
      }
      EXPECT_EQ(Shown(sites[at]), Wanted(all)) << "site " << at + 1;
      EXPECT_EQ(sites[at].kept().size(), sites[0].kept().size());
    }
    displaced += sites[0].kept().size();
  }
  EXPECT_GT(displaced, 1'000U);
}

}  // namespace
}  // namespace pgquorum::replication
