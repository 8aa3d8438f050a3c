#include "cachefusion/index/scan_bounds.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

bool Applies(BoundedEntry& entry, const Bound& bound) {
  for (const Bound* tie = bound.if_tied; tie != nullptr; tie = tie->if_tied) {
    if (entry.Compare(*tie, 0) != 0) {
      return false;
    }
  }
  return true;
}

// Otherwise it says nothing about the entries that follow.
bool DependsOnEarlierColumnsOnly(const Bound& bound) {
  for (const Bound* tie = bound.if_tied; tie != nullptr; tie = tie->if_tied) {
    if (tie->column >= bound.column) {
      return false;
    }
  }
  return true;
}

}  // namespace

// In the direction of the scan.
struct ScanBounds::Standing {
  enum { kBefore, kWithin, kPast } place;
  int next;  // how many of the bound's values the entry has reached
};

ScanBounds::Standing ScanBounds::Locate(BoundedEntry& entry, const Bound& bound) const {
  int next = 0;
  bool equal = false;
  for (int end = bound.values; next < end;) {
    const int middle = next + (end - next) / 2;
    const int compared = entry.Compare(bound, ValueAt(bound, middle));
    if (compared == 0 || (compared > 0) == forward_) {
      next = middle + 1;
      equal = compared == 0;
    } else {
      end = middle;
    }
  }
  if (equal && bound.inclusive) {
    return {Standing::kWithin, next};
  }
  if (bound.kind == Bound::Kind::kOneOf) {
    return {next < bound.values ? Standing::kBefore : Standing::kPast, next};
  }
  if (IsEnd(bound)) {
    return {next == 0 ? Standing::kWithin : Standing::kPast, next};
  }
  return {next == 0 || equal ? Standing::kBefore : Standing::kWithin, 0};
}

// Adds where each following column begins, as long as there is such a bound.
void ScanBounds::Extend(ScanTarget& target) const {
  for (const Bound* bound : bounds_) {
    if (!target.inclusive || bound->column != target.columns || IsEnd(*bound)) {
      continue;
    }
    const Bound* tie = bound->if_tied;
    if (tie == nullptr || (tie->column >= target.kept && tie->column < target.columns &&
                           target.values[tie->column].bound == tie)) {
      target.values[target.columns++] = {bound, ValueAt(*bound, 0)};
      target.inclusive = bound->inclusive;
    }
  }
}

void ScanBounds::Start(ScanTarget& target) const {
  target.kept = target.columns = 0;
  target.inclusive = true;
  Extend(target);
}

EntryVerdict ScanBounds::Aim(const Bound& bound, int step, ScanTarget& target) const {
  target.kept = bound.column;
  target.columns = bound.column + 1;
  target.inclusive = bound.inclusive;
  target.values[bound.column] = {&bound, ValueAt(bound, step)};
  Extend(target);
  return bound.values > 1 ? EntryVerdict::kSkipToValue : EntryVerdict::kSkip;
}

// `column` has no further value: as in counting, the last earlier column that has one moves on.
EntryVerdict ScanBounds::Carry(BoundedEntry& entry, int column, ScanTarget& target) const {
  while (--column >= 0) {
    bool exhausted = false;
    ScanTarget::Value next = {nullptr, 0};
    for (const Bound* bound : bounds_) {
      if (bound->column == column && DependsOnEarlierColumnsOnly(*bound) &&
          Applies(entry, *bound)) {
        const int step = Locate(entry, *bound).next;
        const bool listed = bound->kind == Bound::Kind::kOneOf;
        exhausted = exhausted || (step == bound->values && (listed || IsEnd(*bound)));
        next = listed ? ScanTarget::Value{bound, step} : next;
      }
    }
    if (exhausted) {
      continue;
    }
    if (next.bound != nullptr) {
      return Aim(*next.bound, next.number, target);
    }
    target.kept = target.columns = column + 1;
    target.inclusive = false;
    return EntryVerdict::kSkip;
  }
  return EntryVerdict::kEnd;
}

EntryVerdict ScanBounds::Judge(BoundedEntry& entry, ScanTarget& target) const {
  EntryVerdict verdict = EntryVerdict::kMatches;
  for (const Bound* bound : bounds_) {
    if (!Applies(entry, *bound)) {
      continue;
    }
    const Standing standing = Locate(entry, *bound);
    if (standing.place == Standing::kWithin) {
      continue;
    }
    if (DependsOnEarlierColumnsOnly(*bound)) {
      return standing.place == Standing::kBefore ? Aim(*bound, standing.next, target)
                                                 : Carry(entry, bound->column, target);
    }
    verdict = EntryVerdict::kFails;
  }
  return verdict;
}

}  // namespace pgquorum::fusion
