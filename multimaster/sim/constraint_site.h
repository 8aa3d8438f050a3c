// A site whose rows have unique keys and reference each other in cycles. It does to its tables what
// the server does (bgworkers/replication/apply/displaced_rows.h), by the rules that ship.
//
//   team    key, code UNIQUE, lead REFERENCES member
//   member  key, name UNIQUE, team REFERENCES team, mentor REFERENCES member ON DELETE SET NULL,
//           home DEFAULT 1 REFERENCES team ON DELETE SET DEFAULT,
//           team_code REFERENCES team (code) ON UPDATE CASCADE
#pragma once

#include <array>
#include <cstddef>
#include <map>
#include <optional>
#include <vector>

#include "multimaster/conflict/row_choice.h"
#include "multimaster/sim/coverage.h"

namespace pgquorum::replication::sim {

inline constexpr std::size_t kTeams = 0;
inline constexpr std::size_t kMembers = 1;
inline constexpr std::size_t kKeyCell = 0;
inline constexpr std::size_t kUniqueCell = 1;
inline constexpr int kDefaultTeam = 1;

using Cells = std::array<int, 6>;  // zero is null
using RowId = std::pair<std::size_t, int>;
using ShownRows = std::map<RowId, Cells>;

struct ForeignKeyModel {
  std::size_t table;
  std::size_t cell;
  std::size_t parent;
  std::size_t parent_cell;
  OnMissing action;
};
inline constexpr ForeignKeyModel kTeamCode = {kMembers, 5, kTeams, kUniqueCell,
                                              OnMissing::kDisplace};
inline constexpr std::array<ForeignKeyModel, 5> kForeignKeys = {{
    {kTeams, 2, kMembers, kKeyCell, OnMissing::kDisplace},
    {kMembers, 2, kTeams, kKeyCell, OnMissing::kDisplace},
    {kMembers, 3, kMembers, kKeyCell, OnMissing::kSetNull},
    {kMembers, 4, kTeams, kKeyCell, OnMissing::kSetDefault},
    kTeamCode,
}};

struct RowWrite {
  Stamp stamp;
  std::optional<Cells> cells;  // nothing: a deletion
};
using RowWrites = std::map<RowId, RowWrite>;

std::optional<RowId> HolderOf(const ShownRows& rows, std::size_t table, std::size_t cell,
                              int value);
bool HoldsConstraints(const ShownRows& rows);
// Carries out the referential actions. A row that has none leaves.
void MendOrphans(ShownRows& rows);

struct ConstraintSite {
  RowWrites known;  // the newest of each row
  ShownRows shown;
  // Rows of this site that a renamed team has left behind: their stamps, and that team.
  std::map<RowId, std::pair<Stamp, RowId>> left_behind;

  // A transaction of another site.
  void Apply(const RowWrites& writes, Origin self);
  // One round through the rows that are not shown as written. Whether there was anything to do.
  bool Return(bool walks_ancestors, Coverage& coverage);
  // Displaced rows that have the unique value of `row`.
  std::vector<RowId> RivalsOf(const RowId& row) const;
};

}  // namespace pgquorum::replication::sim

#include "base/pure.h"
