// Three sites count in one row, and keep beside it only what servers keep. They hear each other in
// any order, copy from each other, and forget when the row was written.
#include "multimaster/conflict/counters.h"

#include <gtest/gtest.h>

#include <array>
#include <string>
#include <tuple>
#include <vector>

#include "base/random.h"
#include "multimaster/crdt/tally.h"

#include "base/pure.h"

namespace pgquorum::replication {
namespace {

// A note, and the counter.
constexpr std::size_t kCounter = 1;

struct CountingSite {
  std::optional<Kept> kept;
  std::optional<TableRow> row;
  std::vector<std::vector<Change>> sent;  // transactions
  std::array<std::size_t, 3> heard = {};
};

class CountingSites {
 public:
  // `troubled`: with deletions, NULL and a CHECK. Without them the outcome is the exact sum.
  CountingSites(Strategy strategy, bool column_level, bool troubled, uint64_t seed)
      : troubled_(troubled), random_(seed) {
    policy_.strategy = strategy;
    policy_.column_level = column_level;
    policy_.primary = SiteId(2);
    policy_.columns = policy_.merging_columns = 2;
    if (troubled) {
      policy_.check = [](const Image& image) { return !image[kCounter].data.starts_with('-'); };
    }
  }

  void Step() {
    std::size_t at = random_.Below(3);
    std::size_t other = (at + 1 + random_.Below(2)) % 3;
    if (random_.Chance(1, 12)) {
      RowState knowledge = DecodeState(EncodeState(Loaded(sites_[other]))).value();
      Decision decision = Learn(Loaded(sites_[at]), knowledge, Around()).value();
      Show(sites_[at], decision, ++writers_, decision.row.stamp);
    } else if (random_.Chance(1, 2)) {
      Transaction(at);
    } else {
      Hear(at, other);
    }
  }

  void Converge() {
    for (std::size_t at = 0; at < 3; ++at) {
      while (Hear(at, (at + 1) % 3) || Hear(at, (at + 2) % 3)) {
      }
    }
    for (const CountingSite& site : sites_) {
      ASSERT_EQ(site.row.has_value(), sites_[0].row.has_value());
      if (site.row) {
        ASSERT_EQ(site.row->image, sites_[0].row->image);
        ASSERT_TRUE(troubled_ ? policy_.check(site.row->image)
                              : site.row->image[kCounter].data == std::to_string(total_));
      }
    }
  }

  // After Converge. Upkeep and freezing do not reach all sites at once.
  void Age() {
    Hlc line(++now_);
    for (CountingSite& site : sites_) {
      if (site.row && site.kept && random_.Chance(1, 2)) {
        std::string left = Shrink(*site.kept, &*site.row, line, Around()).value().value();
        site.kept = left.empty() ? std::nullopt : std::optional(Kept{site.row->writer, {}, left});
      }
      if (site.row && random_.Chance(1, 2)) {
        site.row->is_old = true;
      }
    }
  }

 private:
  Surroundings Around() const { return {policy_, Stamp(), folds_, StableLine()}; }

  RowState Loaded(const CountingSite& site) const {
    return Load(site.kept ? &*site.kept : nullptr, site.row ? &*site.row : nullptr, Around())
        .value();
  }

  void Keep(CountingSite& site, const RowState& state, const Stamp& stamp) {
    const TableRow* row = site.row ? &*site.row : nullptr;
    if (auto bytes = ToKeep(site.kept ? &*site.kept : nullptr, state, row, Around()).value()) {
      site.kept = Kept{row == nullptr ? 0 : row->writer, stamp, *bytes};
    }
  }

  TableRow NextRow(const CountingSite& site, uint32_t writer, const Stamp& stamp) {
    TableRow row{writer, stamp, site.row ? site.row->image : Image(2), {"", ""}};
    row.merging[kCounter] = crdt::kEmptyTally;
    Value& counter = row.image[kCounter];
    if (site.row && random_.Chance(1, 3)) {
      row.image[0] = Value::Of(std::to_string(writer));
    } else if (troubled_ && random_.Chance(1, 8)) {
      counter = Value::Null();
    } else {
      int64_t was = counter.data.empty() ? 0 : std::stoll(counter.data);
      int64_t is = std::max<int64_t>(was + static_cast<int64_t>(random_.Below(9)) - 4, 0);
      total_ += is - was;
      counter = Value::Of(std::to_string(is));
    }
    return row;
  }

  // As the capture trigger does it.
  void Transaction(std::size_t at) {
    CountingSite& site = sites_[at];
    RowShape shape = policy_.shape();
    Stamp stamp{Hlc(++now_), {SiteId(static_cast<uint16_t>(at + 1)), 1}};
    uint32_t writer = ++writers_;
    site.sent.emplace_back();
    do {
      RowState state = Loaded(site);
      bool removal = troubled_ && site.row && random_.Chance(1, 6);
      Operation operation = removal    ? Operation::kDelete
                            : site.row ? Operation::kUpdate
                                       : Operation::kInsert;
      TableRow row = NextRow(site, writer, stamp);
      MergingValues values =
          site.row ? Counted(state.merging.values, *site.row, row, stamp.origin.site, true).value()
                   : Started(row, stamp.origin.site);
      Change change = Write(operation, "", state, row.image, values, DotOf(stamp), stamp, Around());
      change.version.before.reset();
      if (shape.by_causality) {
        change.version.seen.Raise(stamp.origin, now_ - 1);
      }
      site.sent.back().push_back(change);
      bool keep = MustKeep(operation, site.kept ? &*site.kept : nullptr,
                           site.row ? &*site.row : nullptr, stamp.origin, shape);
      site.row = removal ? std::nullopt : std::optional(row);
      Supersede(state, change, shape);
      EXPECT_TRUE(Join(state, StateOf(change, shape), shape, folds_).ok());
      if (keep) {
        Keep(site, state, stamp);
      }
    } while (random_.Chance(1, 3));
  }

  bool Hear(std::size_t at, std::size_t from) {
    CountingSite& site = sites_[at];
    if (site.heard[from] == sites_[from].sent.size()) {
      return false;
    }
    uint32_t writer = ++writers_;
    for (Change change : sites_[from].sent[site.heard[from]++]) {
      RowState state = Loaded(site);
      Supersede(state, change, policy_.shape());
      Show(site, Decide(state, change, Around()).value(), writer, change.version.stamp);
    }
    return true;
  }

  // As an apply worker does it.
  void Show(CountingSite& site, const Decision& decision, uint32_t writer, const Stamp& stamp) {
    if (!decision.row.live) {
      site.row.reset();
    } else if (HowToShow(decision, site.row ? &*site.row : nullptr, stamp, true) ==
               Showing::kWrite) {
      site.row = {writer, stamp, decision.row.image, AsInRow(decision.after.merging.values)};
    }
    Keep(site, decision.after, stamp);
  }

  bool troubled_;
  Random random_;
  TablePolicy policy_;
  crdt::FoldTable folds_;
  std::array<CountingSite, 3> sites_;
  uint64_t now_ = 10;
  uint32_t writers_ = 0;
  int64_t total_ = 0;
};

class CounterColumns : public testing::TestWithParam<std::tuple<Strategy, bool, bool>> {};

TEST_P(CounterColumns, Converge) {
  auto [strategy, column_level, troubled] = GetParam();
  for (uint64_t seed = 1; seed <= 30; ++seed) {
    SCOPED_TRACE(seed);
    CountingSites sites(strategy, column_level, troubled, seed);
    for (uint64_t steps : {1 + seed % 3, uint64_t{4}, uint64_t{25}, uint64_t{10}}) {
      for (uint64_t step = 0; step < steps; ++step) {
        sites.Step();
      }
      ASSERT_NO_FATAL_FAILURE(sites.Converge());
      sites.Age();
    }
  }
}

INSTANTIATE_TEST_SUITE_P(
    All, CounterColumns,
    testing::Combine(testing::Values(Strategy::kLastWriterWins, Strategy::kFirstWriteWins,
                                     Strategy::kPrimary, Strategy::kVectorClock),
                     testing::Bool(), testing::Bool()));

}  // namespace
}  // namespace pgquorum::replication
