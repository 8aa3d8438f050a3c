#include "multimaster/sim/counter_world.h"

#include <algorithm>
#include <array>
#include <string>
#include <vector>

#include "base/check.h"
#include "base/random.h"
#include "multimaster/conflict/counters.h"
#include "multimaster/crdt/tally.h"

#include "base/pure.h"

namespace pgquorum::replication::sim {
namespace {

// A note, and the counter.
constexpr std::size_t kCounter = 1;
constexpr int64_t kLargestCount = 12;
constexpr std::array kCountingStrategies = {Strategy::kLastWriterWins, Strategy::kFirstWriteWins,
                                            Strategy::kPrimary, Strategy::kVectorClock};

int64_t CountIn(const Image& image) {
  return image[kCounter].data.empty() ? 0 : std::stoll(image[kCounter].data);
}

struct CountingSite {
  std::optional<Kept> kept;
  std::optional<TableRow> row;
  std::vector<std::vector<Change>> sent;  // transactions
  std::array<std::size_t, 3> heard = {};
};

class CountingSites {
 public:
  CountingSites(uint64_t seed, const WorldBugs& bugs, Coverage& coverage)
      : random_(seed),
        bugs_(bugs),
        coverage_(coverage),
        troubled_(random_.Chance(1, 2)),
        limited_(random_.Chance(2, 3)) {
    policy_.strategy = kCountingStrategies[random_.Below(kCountingStrategies.size())];
    policy_.column_level = random_.Chance(1, 2);
    policy_.primary = SiteId(2);
    policy_.columns = policy_.merging_columns = 2;
    policy_.check = [this](const Image& image) { return IsValid(CountIn(image)); };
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

  std::string Converge() {
    if (writer_differs_) {
      return "a writer shows another number than a site that knows the same";
    }
    for (std::size_t at = 0; at < 3; ++at) {
      while (Hear(at, (at + 1) % 3) || Hear(at, (at + 2) % 3)) {
      }
    }
    for (const CountingSite& site : sites_) {
      if (site.row.has_value() != sites_[0].row.has_value() ||
          (site.row && site.row->image != sites_[0].row->image)) {
        return "sites show different counters";
      }
    }
    const int64_t shown = sites_[0].row ? CountIn(sites_[0].row->image) : 0;
    const bool exact = !troubled_ && IsValid(total_);
    return (exact ? shown == total_ : IsValid(shown))
               ? ""
               : "a counter shows " + std::to_string(shown) + " for the sum " +
                     std::to_string(total_);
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
  bool IsValid(int64_t count) const { return !limited_ || (count >= 0 && count <= kLargestCount); }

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
      int64_t was = CountIn(row.image);
      int64_t is =
          std::clamp<int64_t>(was + static_cast<int64_t>(random_.Below(9)) - 4, 0, kLargestCount);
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
      MergingValues values = site.row
                                 ? Counted(state.merging.values, *site.row, row, stamp.origin.site,
                                           troubled_ && random_.Chance(1, 8))
                                       .value()
                                 : Started(row, stamp.origin.site);
      Change change = Write(operation, "", state, row.image, values, DotOf(stamp), stamp, Around());
      if (Image summed = WithSums(row.image, values);
          !removal && summed != row.image && policy_.check(summed) && !bugs_.valid_sum_not_shown) {
        change.version.image = row.image = summed;
        coverage_.Hit(Point::kSumShownAgain);
      }
      change.version.before.reset();
      if (shape.by_causality) {
        change.version.seen.Raise(stamp.origin, now_ - 1);
      }
      site.sent.back().push_back(change);
      bool keep = MustKeep(operation, site.kept ? &*site.kept : nullptr,
                           site.row ? &*site.row : nullptr, stamp.origin, shape);
      site.row = removal ? std::nullopt : std::optional(row);
      Supersede(state, change, shape);
      PGQUORUM_CHECK(Join(state, StateOf(change, shape), shape, folds_).ok());
      if (keep) {
        Keep(site, state, stamp);
      }
    } while (random_.Chance(1, 3));
    if (site.row && site.row->image != Present(Loaded(site), policy_, Stamp()).image) {
      writer_differs_ = true;
    }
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

  Random random_;
  WorldBugs bugs_;
  Coverage& coverage_;
  bool troubled_;  // with deletions, NULL and corrections
  bool limited_;   // as by a type or a CHECK
  TablePolicy policy_;
  crdt::FoldTable folds_;
  std::array<CountingSite, 3> sites_;
  uint64_t now_ = 10;
  uint32_t writers_ = 0;
  int64_t total_ = 0;
  bool writer_differs_ = false;
};

}  // namespace

std::string RunCounterWorld(uint64_t seed, const WorldBugs& bugs, Coverage& coverage) {
  CountingSites sites(seed, bugs, coverage);
  for (uint64_t steps : {1 + seed % 3, uint64_t{4}, uint64_t{25}, uint64_t{10}}) {
    for (uint64_t step = 0; step < steps; ++step) {
      sites.Step();
    }
    if (std::string failure = sites.Converge(); !failure.empty()) {
      return failure;
    }
    sites.Age();
  }
  return "";
}

}  // namespace pgquorum::replication::sim
