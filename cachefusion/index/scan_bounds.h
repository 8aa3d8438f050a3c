// Which entries an index scan returns, where it begins, and what it can skip.
//
// Each entry is judged on its own, so a scan may turn around or return to a mark at any time.
// Nothing here has a destructor: a comparison may leave by longjmp.
#pragma once

#include <span>

namespace pgquorum::fusion {

inline constexpr int kMaxKeyColumns = 32;

// A condition on one column, in the order of the index, where null is a value at one end.
struct Bound {
  enum class Kind { kOneOf, kLower, kUpper };

  int column = 0;
  Kind kind = Kind::kOneOf;
  bool inclusive = true;
  int values = 1;  // more for kOneOf alone, in the order of the index
  // For comparisons of rows: (a, b) > (1, 2) is a >= 1, and b > 2 if tied with the first.
  const Bound* if_tied = nullptr;
};

// The entry at which the scan stands.
class BoundedEntry {
 public:
  // Its column against a value of the bound: less than, equal to or greater than 0.
  virtual int Compare(const Bound& bound, int value) = 0;

 protected:
  ~BoundedEntry() = default;
};

// A place in the index: the first `kept` columns of the entry, then values of bounds.
struct ScanTarget {
  struct Value {
    const Bound* bound;
    int number;
  };

  int kept = 0;
  int columns = 0;
  bool inclusive = true;  // of the entries that have these values
  Value values[kMaxKeyColumns];
};

enum class EntryVerdict {
  kMatches,
  kFails,
  kSkip,         // nothing matches before the target, which may well be the next entry
  kSkipToValue,  // the same for a target that a list of values names
  kEnd,
};

class ScanBounds {
 public:
  // `bounds` are sorted by column. Of a column's, the first that fits is where the scan begins.
  ScanBounds(std::span<const Bound* const> bounds, bool forward)
      : bounds_(bounds), forward_(forward) {}

  // Without columns: the end of the index.
  void Start(ScanTarget& target) const;
  EntryVerdict Judge(BoundedEntry& entry, ScanTarget& target) const;

 private:
  struct Standing;

  Standing Locate(BoundedEntry& entry, const Bound& bound) const;
  EntryVerdict Carry(BoundedEntry& entry, int column, ScanTarget& target) const;
  EntryVerdict Aim(const Bound& bound, int step, ScanTarget& target) const;
  void Extend(ScanTarget& target) const;
  bool IsEnd(const Bound& bound) const {
    return bound.kind == (forward_ ? Bound::Kind::kUpper : Bound::Kind::kLower);
  }
  int ValueAt(const Bound& bound, int step) const {
    return forward_ ? step : bound.values - 1 - step;
  }

  std::span<const Bound* const> bounds_;
  bool forward_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
