// Which rows are shown when unique and foreign keys do not let all of them be, and the transactions
// that lead there from what a site shows now (docs/design/0019-rows-that-do-not-go-together.md).
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "multimaster/clock/hlc.h"

namespace pgquorum::replication {

// What becomes of a row while no shown row has the value that it references.
enum class OnMissing : uint8_t {
  kDisplace,
  kSetNull,
  kSetDefault,  // it references the default instead, and is displaced if that is missing too
};

// The caller numbers the values of unique indexes from zero. No row has this one.
inline constexpr std::size_t kNoValue = SIZE_MAX;

// A foreign key of a row, as it was written.
struct RowDependency {
  std::size_t value = kNoValue;
  OnMissing action = OnMissing::kDisplace;
  std::size_t default_value = kNoValue;
  bool cleared = false;  // this site shows null or the default in its place
};

// Whether a restriction of the reference makes its action kDisplace. Restrictions come and go with
// what is shown: if they counted while a displaced row has the value, a ring could turn for ever.
bool HeedsRestriction(const RowDependency& dependency);

struct Contender {
  // The rank: the later write first, then the lower key, then the lower name.
  Stamp stamp;
  std::string key;
  std::string table;
  std::vector<std::size_t> values;  // as it was written; rows that share one are rivals
  std::vector<RowDependency> dependencies;
  bool shown = false;  // at this site, now
  bool stale = false;  // shown, and has to be written again whatever is chosen
};

// To find ancestors without rivals among them is NP-complete. A row is out after so many sets. Part
// of the rule: sites that differ in this bound could show different rows.
inline constexpr int kMostFamilies = 256;

// For each row, whether it is to be shown. The answer does not depend on what is shown now.
//
// `rows` are all that are not shown as they were written, and all holders of their values and of
// the values that they reference. If IsChallenged(), also the ancestors of those.
std::vector<bool> ChooseRows(std::span<const Contender> rows);

// Whether a shown row has a rival of higher rank, or shows an action that is ruled out. Otherwise
// all shown rows stay.
bool IsChallenged(std::span<const Contender> rows);

// One transaction, after which all constraints hold once the rows that reference a leaving one have
// followed. Both are indexes into the rows.
struct ReturnStep {
  std::vector<std::size_t> leave;
  std::vector<std::size_t> write;  // several if they need each other
};
// Appends the rows that are out because of kMostFamilies to `given_up`.
std::vector<ReturnStep> PlanReturns(std::span<const Contender> rows,
                                    std::vector<std::size_t>* given_up = nullptr);

}  // namespace pgquorum::replication

#include "base/pure.h"
