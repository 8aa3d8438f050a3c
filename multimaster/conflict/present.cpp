#include "multimaster/conflict/present.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "multimaster/bug.h"
#include "multimaster/conflict/counters.h"

#include "base/pure.h"

namespace pgquorum::replication {
namespace {

using Candidates = std::vector<const Version*>;

Presented PresentByStamp(const RowState& state, const TablePolicy& policy, const Stamp& truncated) {
  Presented row;
  if (!state.newest) {
    return row;
  }
  const Version& newest = *state.newest;
  row.stamp = newest.stamp;
  row.live = newest.stamp > truncated && (!state.deleted || newest.stamp > state.deleted->stamp);
  if (!row.live) {
    return row;
  }
  row.image = policy.column_level ? state.columns : newest.image;
  row.marks = policy.column_level ? state.marks : std::vector<Mark>();
  if (policy.check && row.image != newest.image && !policy.check(row.image)) {
    row.image = newest.image;
    row.marks = newest.marks;
    row.check_failed = true;
  }
  return row;
}

bool Older(const Version* a, const Version* b) {
  return a->stamp < b->stamp;
}

// What kind of conflict two versions are that have not seen each other.
ConflictKind KindBetween(const Version& a, const Version& b, const TablePolicy& policy) {
  if (a.deleted || b.deleted) {
    return ConflictKind::kUpdateDeleted;
  }
  return policy.inserts_by && !OfOneRow(a, b) ? ConflictKind::kInsertInsert
                                              : ConflictKind::kUpdateUpdate;
}

// Whether the strategy prefers `a` to `b`, which have not seen each other.
bool Preferred(const Version& a, const Version& b, const TablePolicy& policy) {
  if (policy.deletions != DeletionRule::kByStrategy && a.deleted != b.deleted) {
    return a.deleted == (policy.deletions == DeletionRule::kWin);
  }
  ConflictKind kind = KindBetween(a, b, policy);
  Strategy strategy = policy.Of(kind);
  // Between rows it is the inserts that count, whatever was made of them since.
  bool rows = kind == ConflictKind::kInsertInsert;
  const Stamp& a_stamp = rows ? a.birth : a.stamp;
  const Stamp& b_stamp = rows ? b.birth : b.stamp;
  if (strategy == Strategy::kFirstWriteWins) {
    return a_stamp < b_stamp;
  }
  if (strategy == Strategy::kPrimary) {
    bool a_primary = a_stamp.origin.site == policy.primary;
    bool b_primary = b_stamp.origin.site == policy.primary;
    if (a_primary != b_primary) {
      return a_primary;
    }
  }
  if (strategy == Strategy::kMultiValue && a.deleted != b.deleted) {
    return b.deleted;  // keep what is there
  }
  return a_stamp > b_stamp;
}

// The oldest two first, and the next against what wins: kinds with strategies of their own may
// prefer in a circle. In the order of their stamps.
const Version* Choose(const Candidates& candidates, const TablePolicy& policy) {
  const Version* chosen = candidates.front();
  for (const Version* next : candidates) {
    chosen = Preferred(*next, *chosen, policy) ? next : chosen;
  }
  return chosen;
}

bool AsksFunction(const Version& a, const Version& b, const TablePolicy& policy) {
  bool by_rule = policy.deletions != DeletionRule::kByStrategy && a.deleted != b.deleted;
  return !by_rule && policy.Of(KindBetween(a, b, policy)) == Strategy::kCustom;
}

// The user's function over all concurrent versions, in the order of their stamps.
std::optional<Image> Custom(const Candidates& candidates, const TablePolicy& policy) {
  const Version* first = candidates.front();
  std::optional<Image> result = first->deleted ? std::nullopt : std::optional<Image>(first->image);
  const Version* last = first;  // that the result comes from
  for (std::size_t i = 1; i < candidates.size(); ++i) {
    const Version* next = candidates[i];
    if (!AsksFunction(*last, *next, policy)) {
      if (Preferred(*next, *last, policy)) {
        last = next;
        result = next->deleted ? std::nullopt : std::optional<Image>(next->image);
      }
      continue;
    }
    if (!result && next->deleted) {
      last = next;
      continue;
    }
    CustomInput input;
    bool one_base = first->before && next->before == first->before;
    input.base = one_base ? &*first->before : nullptr;
    input.a = result ? &*result : nullptr;
    input.b = next->deleted ? nullptr : &next->image;
    input.a_stamp = last->stamp;
    input.b_stamp = next->stamp;
    result = policy.custom(input);
    last = next;
  }
  return result;
}

// The version whose value of a column counts: of those that no other version's writer knew, the
// one that the strategy prefers.
const Version* ChooseColumn(std::size_t column, const Candidates& live, const TablePolicy& policy) {
  const Version* chosen = nullptr;
  for (const Version* version : live) {
    const Mark& mark = version->marks[column];
    bool replaced = std::any_of(live.begin(), live.end(), [&](const Version* other) {
      return other->marks[column].dot != mark.dot && Knew(*other, mark.dot, mark.stamp);
    });
    if (!replaced && (chosen == nullptr || Preferred(*version, *chosen, policy))) {
      chosen = version;
    }
  }
  return chosen;
}

void MergeColumns(const Candidates& candidates, const Version& chosen, const TablePolicy& policy,
                  Presented& row) {
  Candidates live;
  std::copy_if(candidates.begin(), candidates.end(), std::back_inserter(live),
               [](const Version* version) { return !version->deleted; });
  for (std::size_t i = 0; i < chosen.marks.size(); ++i) {
    const Version* from = ChooseColumn(i, live, policy);
    if (from != nullptr) {
      row.image[i] = from->image[i];
      row.marks[i] = from->marks[i];
    }
  }
  if (policy.check && row.image != chosen.image && !policy.check(row.image)) {
    row.image = chosen.image;
    row.marks = chosen.marks;
    row.check_failed = true;
  }
}

Presented PresentByCausality(const RowState& state, const TablePolicy& policy,
                             const Stamp& truncated) {
  Presented row;
  Candidates candidates;
  for (const Version& version : state.versions) {
    if (version.stamp > truncated) {
      candidates.push_back(&version);
    }
  }
  if (candidates.empty()) {
    return row;
  }
  std::sort(candidates.begin(), candidates.end(), Older);
  const Version* chosen = Choose(candidates, policy);
  row.stamp = chosen->stamp;
  row.birth = chosen->birth;
  row.live = !chosen->deleted;
  row.image = chosen->image;
  row.marks = chosen->marks;
  if (policy.strategy == Strategy::kCustom || policy.strategy == Strategy::kMultiValue) {
    // It is made of several, or stands for them.
    for (const Version* version : candidates) {
      row.birth = std::max(row.birth, version->deleted ? Stamp() : version->birth);
    }
  }
  if (policy.strategy == Strategy::kCustom) {
    PGQUORUM_CHECK(static_cast<bool>(policy.custom));
    std::optional<Image> result = Custom(candidates, policy);
    row.live = result.has_value();
    row.image = std::move(result).value_or(Image());
  } else if (policy.column_level && row.live) {
    MergeColumns(candidates, *chosen, policy, row);
  }
  for (const Version* version : candidates) {
    if (version != chosen) {
      row.others.push_back(version);
    }
  }
  return row;
}

void ShowSums(const Merging& merging, const TablePolicy& policy, Presented& row) {
  Image summed = WithSums(row.image, merging.values);
  row.check_failed = policy.check && summed != row.image && !policy.check(summed);
  if (!row.check_failed) {
    row.image = std::move(summed);
  }
}

}  // namespace

Presented Present(const RowState& state, const TablePolicy& policy, const Stamp& truncated) {
  Stamp line = PGQUORUM_REPLICATION_BUG(kTruncateForgotten) ? Stamp() : truncated;
  Presented row = policy.shape().by_causality ? PresentByCausality(state, policy, line)
                                              : PresentByStamp(state, policy, line);
  if (row.live && !row.check_failed && HasCounters(state.merging.values)) {
    ShowSums(state.merging, policy, row);
  }
  return row;
}

}  // namespace pgquorum::replication
