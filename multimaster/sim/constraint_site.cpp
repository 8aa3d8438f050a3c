#include "multimaster/sim/constraint_site.h"

#include <algorithm>
#include <string>
#include <tuple>

#include "multimaster/conflict/constraints.h"

#include "base/pure.h"

namespace pgquorum::replication::sim {
namespace {

bool Dangles(const ShownRows& rows, const ForeignKeyModel& key, const RowId& row,
             const Cells& cells) {
  return row.first == key.table && cells[key.cell] != 0 &&
         !HolderOf(rows, key.parent, key.parent_cell, cells[key.cell]);
}

// As much of a site's rows as the server looks at.
class Contest {
 public:
  Contest(ConstraintSite& site, bool walks_ancestors) : site_(site) {
    for (const auto& [row, write] : site.known) {
      if (site.IsContested(row)) {
        Add(row);
      }
    }
    const std::size_t listed = ids.size();
    for (std::size_t i = 0; i < listed; ++i) {
      AddHolder(ids[i].first, kUniqueCell, Written(ids[i])[kUniqueCell]);
      AddDependencies(i);
    }
    const bool walks = walks_ancestors && IsChallenged(rows);
    for (std::size_t i = listed; walks && i < ids.size(); ++i) {
      AddDependencies(i);
    }
  }

  const Cells& Written(const RowId& row) const { return site_.known.at(row).cells.value(); }

  std::vector<RowId> ids;
  std::vector<Contender> rows;

 private:
  std::size_t NumberOf(std::size_t table, std::size_t cell, int value) {
    return numbers_.try_emplace({table, cell, value}, numbers_.size()).first->second;
  }

  void Add(const RowId& row) {
    if (std::ranges::find(ids, row) != ids.end()) {
      return;
    }
    ids.push_back(row);
    Contender& contender = rows.emplace_back();
    contender.stamp = site_.known.at(row).stamp;
    contender.key = std::to_string(row.second);
    contender.table = std::to_string(row.first);
    contender.shown = site_.shown.contains(row);
    for (std::size_t cell : {kKeyCell, kUniqueCell}) {
      contender.values.push_back(NumberOf(row.first, cell, Written(row)[cell]));
    }
  }

  std::size_t AddHolder(std::size_t table, std::size_t cell, int value) {
    if (std::optional<RowId> holder = HolderOf(site_.shown, table, cell, value)) {
      Add(*holder);
    }
    return NumberOf(table, cell, value);
  }

  void AddDependencies(std::size_t i) {
    const RowId row = ids[i];
    for (const ForeignKeyModel& key : kForeignKeys) {
      const int value = Written(row)[key.cell];
      if (key.table != row.first || value == 0) {
        continue;
      }
      RowDependency dependency{AddHolder(key.parent, key.parent_cell, value), key.action};
      if (key.action == OnMissing::kSetDefault) {
        dependency.default_value = AddHolder(key.parent, key.parent_cell, kDefaultTeam);
      }
      if (key.cell == kSponsor.cell) {
        dependency.value = site_.KnowsCode(value) ? dependency.value : kNoValue;
        if (HeedsRestriction(dependency) && site_.Restrict({row, value})) {
          dependency.action = OnMissing::kDisplace;
        }
      }
      dependency.cleared = rows[i].shown && site_.shown.at(row)[key.cell] != value;
      rows[i].dependencies.push_back(dependency);
    }
  }

  ConstraintSite& site_;
  std::map<std::tuple<std::size_t, std::size_t, int>, std::size_t> numbers_;
};

}  // namespace

std::optional<RowId> HolderOf(const ShownRows& rows, std::size_t table, std::size_t cell,
                              int value) {
  for (const auto& [row, cells] : rows) {
    if (row.first == table && cells[cell] == value) {
      return row;
    }
  }
  return std::nullopt;
}

bool HoldsConstraints(const ShownRows& rows) {
  return std::ranges::all_of(rows, [&](const auto& row) {
    return HolderOf(rows, row.first.first, kUniqueCell, row.second[kUniqueCell]) == row.first &&
           std::ranges::none_of(kForeignKeys, [&](const ForeignKeyModel& key) {
             return Dangles(rows, key, row.first, row.second);
           });
  });
}

void MendOrphans(ShownRows& rows, const std::function<bool(const Restriction&)>& restricts) {
  for (auto row = rows.begin(); row != rows.end();) {
    bool leaves = restricts && Dangles(rows, kSponsor, row->first, row->second) &&
                  restricts({row->first, row->second[kSponsor.cell]});
    for (const ForeignKeyModel& key : kForeignKeys) {
      if (key.action != OnMissing::kDisplace && Dangles(rows, key, row->first, row->second)) {
        row->second[key.cell] = key.action == OnMissing::kSetNull ? 0 : kDefaultTeam;
      }
      leaves = leaves || Dangles(rows, key, row->first, row->second);
    }
    if (leaves) {
      rows.erase(row);
    }
    row = leaves ? rows.begin() : std::next(row);
  }
}

bool ConstraintSite::IsContested(const RowId& row) const {
  auto write = known.find(row);
  return write != known.end() && write->second.cells &&
         (!shown.contains(row) || shown.at(row) != write->second.cells);
}

bool ConstraintSite::KnowsCode(int code) const {
  return std::ranges::any_of(known, [&](const auto& row) {
    return row.first.first == kTeams && row.second.cells &&
           (*row.second.cells)[kUniqueCell] == code;
  });
}

void ConstraintSite::NoteUpdate(const RowId& row, const std::optional<Cells>& after) {
  if (row.first == kTeams && after && shown.contains(row) &&
      shown.at(row)[kUniqueCell] != (*after)[kUniqueCell]) {
    updated_codes.insert(shown.at(row)[kUniqueCell]);
  }
}

bool ConstraintSite::Restrict(const Restriction& reference) {
  if (updated_codes.contains(reference.second)) {
    restrictions.insert(reference);
  }
  return restrictions.contains(reference);
}

void ConstraintSite::Apply(const RowWrites& writes, Origin self) {
  const ShownRows before = shown;
  for (const auto& [row, write] : writes) {
    if (write.stamp <= known[row].stamp) {
      continue;
    }
    NoteUpdate(row, write.cells);
    known[row] = write;
    shown.erase(row);
    if (!write.cells) {
      continue;
    }
    std::optional<RowId> rival = HolderOf(shown, row.first, kUniqueCell, (*write.cells)[1]);
    if (!rival || Outranks(write.stamp, std::to_string(row.second), known[*rival].stamp,
                           std::to_string(rival->second))) {
      shown.erase(rival.value_or(row));
      shown[row] = *write.cells;
    }
  }
  for (const auto& [row, cells] : shown) {
    if (known[row].stamp.origin == self && Dangles(shown, kTeamCode, row, cells)) {
      std::optional<RowId> team = HolderOf(before, kTeams, kUniqueCell, cells[kTeamCode.cell]);
      if (team && shown.contains(*team)) {
        left_behind[row] = {known[row].stamp, *team};
      }
    }
  }
  MendOrphans(shown, [&](const Restriction& reference) { return Restrict(reference); });
}

bool ConstraintSite::Return(bool walks_ancestors, Coverage& coverage) {
  const Contest contest(*this, walks_ancestors);
  const std::vector<ReturnStep> steps = PlanReturns(contest.rows);
  for (const ReturnStep& step : steps) {
    ShownRows after = shown;
    for (std::size_t row : step.leave) {
      after.erase(contest.ids[row]);
    }
    for (std::size_t row : step.write) {
      after[contest.ids[row]] = contest.Written(contest.ids[row]);
    }
    MendOrphans(after, [&](const Restriction& reference) {
      return step.write.empty() && Restrict(reference);
    });
    if (HoldsConstraints(after) && std::ranges::all_of(step.write, [&](std::size_t row) {
          return after.contains(contest.ids[row]);
        })) {
      shown = std::move(after);
      coverage.Hit(step.write.size() > 1 ? Point::kReturnedAsSet : Point::kReturned);
    }
  }
  return !steps.empty();
}

std::vector<RowId> ConstraintSite::RivalsOf(const RowId& row) const {
  std::vector<RowId> rivals;
  for (const auto& [other, write] : known) {
    if (other.first == row.first && write.cells && !shown.contains(other) &&
        (*write.cells)[kUniqueCell] == shown.at(row)[kUniqueCell]) {
      rivals.push_back(other);
    }
  }
  return rivals;
}

}  // namespace pgquorum::replication::sim
