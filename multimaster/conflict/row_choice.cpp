#include "multimaster/conflict/row_choice.h"

#include <algorithm>
#include <iterator>
#include <numeric>
#include <optional>
#include <set>
#include <tuple>
#include <utility>

#include "multimaster/bug.h"

#include "base/pure.h"

namespace pgquorum::replication {
namespace {

using RowSet = std::vector<bool>;

// The rows by rank, and for each value those that have it and those that reference it.
class RowGraph {
 public:
  explicit RowGraph(std::span<const Contender> rows) : rows_(rows), by_rank_(rows.size()) {
    std::iota(by_rank_.begin(), by_rank_.end(), std::size_t{0});
    std::ranges::sort(by_rank_, [&](std::size_t a, std::size_t b) { return IsHigher(a, b); });
    for (std::size_t row : by_rank_) {
      for (std::size_t value : rows[row].values) {
        Add(holders_, value, row);
      }
      for (const RowDependency& dependency : rows[row].dependencies) {
        Add(children_, dependency.value, row);
        Add(children_, dependency.default_value, row);
      }
    }
  }

  const Contender& operator[](std::size_t row) const { return rows_[row]; }
  const std::vector<std::size_t>& by_rank() const { return by_rank_; }
  std::span<const std::size_t> Holders(std::size_t value) const { return At(holders_, value); }

  bool IsHigher(std::size_t a, std::size_t b) const {
    return std::tie(rows_[b].stamp, rows_[a].key, rows_[a].table) <
           std::tie(rows_[a].stamp, rows_[b].key, rows_[b].table);
  }

  // The highest in `set`.
  std::optional<std::size_t> HolderIn(const RowSet& set, std::size_t value) const {
    std::span<const std::size_t> holders = Holders(value);
    auto found = std::ranges::find_if(holders, [&](std::size_t row) { return set[row]; });
    return found == holders.end() ? std::nullopt : std::optional(*found);
  }

  std::optional<std::size_t> ParentIn(const RowSet& set, const RowDependency& dependency) const {
    std::optional<std::size_t> parent = HolderIn(set, dependency.value);
    const bool defaults = !parent && dependency.action == OnMissing::kSetDefault;
    return defaults ? HolderIn(set, dependency.default_value) : parent;
  }

  // `higher`: only those that outrank it count.
  bool HasRivalIn(const RowSet& set, std::size_t row, bool higher) const {
    for (std::size_t value : rows_[row].values) {
      for (std::size_t rival : Holders(value)) {
        if (rival == row && higher) {
          break;
        }
        if (rival != row && set[rival]) {
          return true;
        }
      }
    }
    return false;
  }

  // Leaves the largest subset in which every row has its parents, so a cycle stays as a whole.
  void DropOrphans(RowSet& set) const {
    std::vector<std::size_t> suspects = by_rank_;
    while (!suspects.empty()) {
      const std::size_t row = suspects.back();
      suspects.pop_back();
      if (!set[row] || HasParentsIn(set, row)) {
        continue;
      }
      set[row] = false;
      for (std::size_t value : rows_[row].values) {
        std::span<const std::size_t> children = At(children_, value);
        suspects.insert(suspects.end(), children.begin(), children.end());
      }
    }
  }

  static bool NeedsParent(const RowDependency& dependency) {
    return dependency.action != OnMissing::kSetNull || PGQUORUM_REPLICATION_BUG(kSetNullIgnored);
  }

 private:
  using ByValue = std::vector<std::vector<std::size_t>>;

  static void Add(ByValue& lists, std::size_t value, std::size_t row) {
    if (value != kNoValue) {
      lists.resize(std::max(lists.size(), value + 1));
      lists[value].push_back(row);
    }
  }
  static std::span<const std::size_t> At(const ByValue& lists, std::size_t value) {
    return value < lists.size() ? std::span(lists[value]) : std::span<const std::size_t>();
  }
  bool HasParentsIn(const RowSet& set, std::size_t row) const {
    return std::ranges::all_of(rows_[row].dependencies, [&](const RowDependency& dependency) {
      return !NeedsParent(dependency) || ParentIn(set, dependency);
    });
  }

  std::span<const Contender> rows_;
  std::vector<std::size_t> by_rank_;
  ByValue holders_;
  ByValue children_;
};

class RowChooser {
 public:
  explicit RowChooser(const RowGraph& graph) : graph_(graph), chosen_(graph.by_rank().size()) {}

  RowSet Choose(std::vector<std::size_t>* given_up = nullptr) && {
    given_up_ = given_up;
    possible_.assign(chosen_.size(), true);
    while (ChooseUndisputed() || BreakRing()) {
    }
    return std::move(chosen_);
  }

 private:
  using Parents = std::vector<std::size_t>;  // any one satisfies the reference

  // A reference that several rows could satisfy, and which of them is being tried.
  struct Fork {
    std::size_t taken = 0;
    std::size_t parents = 0;
  };

  // Rows that no possible rival outranks, if their parents are such rows too.
  bool ChooseUndisputed() {
    for (std::size_t row : graph_.by_rank()) {
      possible_[row] = possible_[row] && !graph_.HasRivalIn(chosen_, row, false);
    }
    graph_.DropOrphans(possible_);
    RowSet undisputed(chosen_.size());
    for (std::size_t row : graph_.by_rank()) {
      undisputed[row] = possible_[row] && !graph_.HasRivalIn(possible_, row, true);
    }
    graph_.DropOrphans(undisputed);
    return std::exchange(chosen_, undisputed) != undisputed;
  }

  // Each row that is left waits for a rival of its own or of an ancestor. The highest that has a
  // rival is chosen with its ancestors, or is excluded if there are always rivals among them.
  bool BreakRing() {
    std::optional<std::size_t> highest;
    for (std::size_t row : graph_.by_rank()) {
      if (possible_[row] && graph_.HasRivalIn(possible_, row, false) &&
          (!highest || (PGQUORUM_REPLICATION_BUG(kRingLeftAsFound) && graph_[row].shown))) {
        highest = row;
      }
    }
    if (!highest) {
      return false;
    }
    if (std::optional<RowSet> family = FindFamily(*highest)) {
      chosen_ = std::move(*family);
    } else {
      possible_[*highest] = false;
    }
    return true;
  }

  // The chosen rows with `row` and its ancestors. Backtracks over the forks.
  std::optional<RowSet> FindFamily(std::size_t row) const {
    std::vector<Fork> forks;
    for (int tried = 0; tried < kMostFamilies; ++tried) {
      RowSet family = chosen_;
      if (AddWithAncestors(row, forks, family)) {
        return family;
      }
      while (!forks.empty() && ++forks.back().taken == forks.back().parents) {
        forks.pop_back();
      }
      if (forks.empty()) {
        return std::nullopt;
      }
    }
    if (given_up_ != nullptr) {
      given_up_->push_back(row);
    }
    return std::nullopt;
  }

  // Follows `forks` and appends those that it meets beyond them. References with the fewest parents
  // come first, since they may settle the others; then ranks decide, not the order of foreign keys.
  bool AddWithAncestors(std::size_t row, std::vector<Fork>& forks, RowSet& family) const {
    auto higher = [&](std::size_t a, std::size_t b) { return graph_.IsHigher(a, b); };
    auto sooner = [&](const Parents& a, const Parents& b) {
      return a.size() != b.size() ? a.size() < b.size()
                                  : std::ranges::lexicographical_compare(a, b, higher);
    };
    auto in_family = [&](std::size_t parent) -> bool { return family[parent]; };
    std::multiset<Parents, decltype(sooner)> open(sooner);
    for (std::size_t passed = 0; !graph_.HasRivalIn(family, row, false);) {
      family[row] = true;
      for (const RowDependency& dependency : graph_[row].dependencies) {
        if (RowGraph::NeedsParent(dependency)) {
          open.insert(PossibleParents(dependency));
        }
      }
      while (!open.empty() && std::ranges::any_of(*open.begin(), in_family)) {
        open.erase(open.begin());
      }
      if (open.empty()) {
        return true;
      }
      const Parents& parents = *open.begin();
      if (parents.size() > 1 && passed == forks.size()) {
        forks.push_back({0, parents.size()});
      }
      row = parents[parents.size() > 1 ? forks[passed++].taken : 0];
    }
    return false;
  }

  // By rank, those of the default last. A possible row has at least one.
  Parents PossibleParents(const RowDependency& dependency) const {
    Parents parents;
    auto add = [&](std::size_t value) {
      std::ranges::copy_if(graph_.Holders(value), std::back_inserter(parents),
                           [&](std::size_t row) { return possible_[row]; });
    };
    add(dependency.value);
    if (dependency.action == OnMissing::kSetDefault &&
        dependency.default_value != dependency.value) {
      add(dependency.default_value);
    }
    return parents;
  }

  const RowGraph& graph_;
  RowSet chosen_;    // satisfies all constraints, and only grows
  RowSet possible_;  // these and the undecided ones
  std::vector<std::size_t>* given_up_ = nullptr;
};

bool NeedsWriting(const RowGraph& graph, const RowSet& chosen, std::size_t row) {
  return !graph[row].shown || graph[row].stale ||
         std::ranges::any_of(graph[row].dependencies, [&](const RowDependency& dependency) {
           return dependency.cleared == graph.HolderIn(chosen, dependency.value).has_value();
         });
}

// Whether an ancestor has to be written with its descendant. One that references a default for now
// would leave if the step displaces that.
bool JoinsStep(const RowGraph& graph, const RowSet& chosen, std::size_t row) {
  return !graph[row].shown ||
         std::ranges::any_of(graph[row].dependencies, [&](const RowDependency& dependency) {
           return dependency.cleared && graph.HolderIn(chosen, dependency.value);
         });
}

// The row and its pending ancestors.
std::vector<std::size_t> WithAncestors(const RowGraph& graph, const RowSet& chosen,
                                       std::size_t first, RowSet& visited) {
  std::vector<std::size_t> rows = {first};
  visited[first] = true;
  for (std::vector<std::size_t> next = rows; !next.empty();) {
    const std::size_t row = next.back();
    next.pop_back();
    for (const RowDependency& dependency : graph[row].dependencies) {
      const std::optional<std::size_t> parent = graph.ParentIn(chosen, dependency);
      if (!parent || visited[*parent] || PGQUORUM_REPLICATION_BUG(kCyclesRowByRow)) {
        continue;
      }
      visited[*parent] = true;
      next.push_back(*parent);
      if (JoinsStep(graph, chosen, *parent)) {
        rows.push_back(*parent);
      }
    }
  }
  return rows;
}

}  // namespace

bool HeedsRestriction(const RowDependency& dependency) {
  return dependency.value == kNoValue || PGQUORUM_REPLICATION_BUG(kRestrictionAlwaysHeeded);
}

std::vector<bool> ChooseRows(std::span<const Contender> rows) {
  const RowGraph graph(rows);
  return RowChooser(graph).Choose();
}

bool IsChallenged(std::span<const Contender> rows) {
  const RowGraph graph(rows);
  const RowSet all(rows.size(), true);
  auto wrongly_cleared = [](const RowDependency& dependency) {
    return dependency.cleared && dependency.action == OnMissing::kDisplace;
  };
  return std::ranges::any_of(graph.by_rank(), [&](std::size_t row) {
    return rows[row].shown && (graph.HasRivalIn(all, row, true) ||
                               std::ranges::any_of(rows[row].dependencies, wrongly_cleared));
  });
}

std::vector<ReturnStep> PlanReturns(std::span<const Contender> rows,
                                    std::vector<std::size_t>* given_up) {
  const RowGraph graph(rows);
  const RowSet chosen = RowChooser(graph).Choose(given_up);
  RowSet visited(rows.size());
  std::vector<ReturnStep> steps;
  auto leaves = [&](std::size_t row) {
    const bool first = rows[row].shown && !chosen[row] && !visited[row];
    visited[row] = visited[row] || first;
    return first;
  };
  // The oldest first: parents tend to be older, and then need not share a transaction.
  for (auto row = graph.by_rank().rbegin(); row != graph.by_rank().rend(); ++row) {
    const bool written = visited[*row] && JoinsStep(graph, chosen, *row);
    if (!chosen[*row] || written || !NeedsWriting(graph, chosen, *row)) {
      continue;
    }
    ReturnStep step{{}, WithAncestors(graph, chosen, *row, visited)};
    for (std::size_t member : step.write) {
      for (std::size_t value : rows[member].values) {
        std::ranges::copy_if(graph.Holders(value), std::back_inserter(step.leave), leaves);
      }
    }
    steps.push_back(std::move(step));
  }
  for (std::size_t row : graph.by_rank()) {
    if (leaves(row)) {
      steps.push_back({{row}, {}});
    }
  }
  return steps;
}

}  // namespace pgquorum::replication
