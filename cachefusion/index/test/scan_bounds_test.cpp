#include "cachefusion/index/scan_bounds.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <deque>
#include <random>
#include <vector>

namespace pgquorum::fusion {
namespace {

using Triple = std::array<int, 3>;

struct IntegerBound : Bound {
  std::vector<int> numbers;
};

int NumberIn(const Bound& bound, int value) {
  return static_cast<const IntegerBound&>(bound).numbers.at(static_cast<std::size_t>(value));
}

// A scan of a sorted vector that takes every skip.
class VectorScan final : public BoundedEntry {
 public:
  const Bound* Add(Bound bound, std::vector<int> numbers) {
    std::sort(numbers.begin(), numbers.end());
    bound.values = static_cast<int>(numbers.size());
    sorted_.push_back(&bounds_.emplace_back(IntegerBound{bound, numbers}));
    std::stable_sort(sorted_.begin(), sorted_.end(),
                     [](const Bound* a, const Bound* b) { return a->column < b->column; });
    return &bounds_.back();
  }

  std::vector<Triple> Run(const std::vector<Triple>& entries, bool forward) {
    const ScanBounds bounds(sorted_, forward);
    ScanTarget target;
    bounds.Start(target);
    std::vector<Triple> found;
    bool skipping = true;
    for (const Triple& entry : entries) {
      if (skipping && IsBefore(entry, target, forward)) {
        continue;
      }
      entry_ = entry;
      ++visited_;
      const EntryVerdict verdict = bounds.Judge(*this, target);
      if (verdict == EntryVerdict::kEnd) {
        break;
      }
      if (verdict == EntryVerdict::kMatches) {
        found.push_back(entry);
      }
      skipping = verdict == EntryVerdict::kSkip || verdict == EntryVerdict::kSkipToValue;
      EXPECT_TRUE(!skipping || IsBefore(entry, target, forward)) << "a skip leads back";
    }
    return found;
  }

  bool Admits(const Triple& entry) {
    entry_ = entry;
    return std::all_of(bounds_.begin(), bounds_.end(), [&](const IntegerBound& bound) {
      for (const Bound* tie = bound.if_tied; tie != nullptr; tie = tie->if_tied) {
        if (Compare(*tie, 0) != 0) {
          return true;
        }
      }
      if (std::count(bound.numbers.begin(), bound.numbers.end(), entry.data()[bound.column]) > 0) {
        return bound.inclusive;
      }
      return bound.kind == (Compare(bound, 0) > 0 ? Bound::Kind::kLower : Bound::Kind::kUpper);
    });
  }

  int Compare(const Bound& bound, int value) override {
    return entry_.data()[bound.column] - NumberIn(bound, value);
  }
  int visited() const { return visited_; }

 private:
  bool IsBefore(const Triple& entry, const ScanTarget& target, bool forward) const {
    for (int i = 0; i < target.columns; ++i) {
      const int wanted = i < target.kept
                             ? entry_.data()[i]
                             : NumberIn(*target.values[i].bound, target.values[i].number);
      if (entry.data()[i] != wanted) {
        return (entry.data()[i] < wanted) == forward;
      }
    }
    return !target.inclusive;
  }

  std::deque<IntegerBound> bounds_;
  std::vector<const Bound*> sorted_;
  Triple entry_ = {};
  int visited_ = 0;
};

std::vector<Triple> Cube(int side) {
  std::vector<Triple> entries(static_cast<std::size_t>(side) *
                              static_cast<std::size_t>(side * side));
  int i = 0;
  for (Triple& entry : entries) {
    entry = {i / side / side, i / side % side, i % side};
    ++i;
  }
  return entries;
}

TEST(ScanBounds, FindsWhatAFilterFinds) {
  for (unsigned seed = 0; seed < 5000; ++seed) {
    std::mt19937 random(seed);
    const auto below = [&](unsigned limit) { return static_cast<int>(random() % limit); };
    VectorScan scan;
    const Bound* last_range = nullptr;
    for (int i = below(6); i > 0; --i) {
      if (below(3) == 0) {
        scan.Add({.column = below(3)},
                 below(3) == 0 ? std::vector{below(5)} : std::vector{below(5), below(5), below(5)});
      } else {
        last_range = scan.Add({below(3), below(2) == 0 ? Bound::Kind::kLower : Bound::Kind::kUpper,
                               below(3) != 0, 1, below(2) == 0 ? last_range : nullptr},
                              {below(5)});
      }
    }
    std::vector<Triple> entries = Cube(5);
    std::erase_if(entries, [&](const Triple&) { return below(3) == 0; });
    for (const bool forward : {true, false}) {
      std::vector<Triple> wanted = entries;
      std::erase_if(wanted, [&](const Triple& entry) { return !scan.Admits(entry); });
      ASSERT_EQ(scan.Run(entries, forward), wanted) << "seed " << seed;
      std::reverse(entries.begin(), entries.end());
    }
  }
}

TEST(ScanBounds, SkipsOverAColumnWithoutBounds) {
  VectorScan scan;
  scan.Add({.column = 1}, {7});
  scan.Add({.column = 2}, {3, 12});
  EXPECT_EQ(scan.Run(Cube(20), true).size(), 40U);
  EXPECT_EQ(scan.visited(), 100);
}

TEST(ScanBounds, BeginsAndEndsAtComparedRows) {
  VectorScan scan;
  scan.Add({1, Bound::Kind::kLower, false, 1, scan.Add({0, Bound::Kind::kLower}, {5})}, {18});
  scan.Add({1, Bound::Kind::kUpper, false, 1, scan.Add({0, Bound::Kind::kUpper}, {6})}, {1});
  EXPECT_EQ(scan.Run(Cube(20), true).size(), 40U);
  EXPECT_EQ(scan.visited(), 41);
}

}  // namespace
}  // namespace pgquorum::fusion
