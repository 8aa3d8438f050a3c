// A site whose rows have unique keys and reference each other in cycles. It does to its tables what
// the server does (bgworkers/replication/apply/displaced_rows.h), by the rules that ship.
//
//   team    key, code UNIQUE, lead REFERENCES member
//   member  key, name UNIQUE, team REFERENCES team, mentor REFERENCES member ON DELETE SET NULL,
//           home DEFAULT 1 REFERENCES team ON DELETE SET DEFAULT,
//           team_code REFERENCES team (code) ON UPDATE CASCADE,
//           sponsor REFERENCES team (code) ON DELETE SET NULL
#pragma once

#include <array>
#include <cstddef>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "multimaster/conflict/row_choice.h"
#include "multimaster/sim/coverage.h"

namespace pgquorum::replication::sim {

inline constexpr std::size_t kTeams = 0;
inline constexpr std::size_t kMembers = 1;
inline constexpr std::size_t kKeyCell = 0;
inline constexpr std::size_t kUniqueCell = 1;
inline constexpr int kDefaultTeam = 1;

using Cells = std::array<int, 7>;  // zero is null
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
inline constexpr ForeignKeyModel kSponsor = {kMembers, 6, kTeams, kUniqueCell, OnMissing::kSetNull};
inline constexpr std::array<ForeignKeyModel, 6> kForeignKeys = {{
    {kTeams, 2, kMembers, kKeyCell, OnMissing::kDisplace},
    {kMembers, 2, kTeams, kKeyCell, OnMissing::kDisplace},
    {kMembers, 3, kMembers, kKeyCell, OnMissing::kSetNull},
    {kMembers, 4, kTeams, kKeyCell, OnMissing::kSetDefault},
    kTeamCode,
    kSponsor,
}};

struct RowWrite {
  Stamp stamp;
  std::optional<Cells> cells;  // nothing: a deletion
};
using RowWrites = std::map<RowId, RowWrite>;

std::optional<RowId> HolderOf(const ShownRows& rows, std::size_t table, std::size_t cell,
                              int value);
bool HoldsConstraints(const ShownRows& rows);
// A member, and the code of a sponsor that was updated rather than deleted.
using Restriction = std::pair<RowId, int>;
// Carries out the referential actions. A row that has none leaves, as does one that is restricted.
void MendOrphans(ShownRows& rows, const std::function<bool(const Restriction&)>& restricts = {});

struct ConstraintSite {
  RowWrites known;  // the newest of each row
  ShownRows shown;
  // Rows of this site that a renamed team has left behind: their stamps, and that team.
  std::map<RowId, std::pair<Stamp, RowId>> left_behind;
  std::set<int> updated_codes;  // until all concurrent writes have arrived
  std::set<Restriction> restrictions;

  // Whether it is displaced, or shown otherwise than it was written.
  bool IsContested(const RowId& row) const;
  bool KnowsCode(int code) const;
  void NoteUpdate(const RowId& row, const std::optional<Cells>& after);
  // Whether the site rules out SET NULL for it, which it then remembers.
  bool Restrict(const Restriction& reference);
  // A transaction of another site.
  void Apply(const RowWrites& writes, Origin self);
  // One round through the rows that are not shown as written. Whether there was anything to do.
  bool Return(bool walks_ancestors, Coverage& coverage);
  // Displaced rows that have the unique value of `row`.
  std::vector<RowId> RivalsOf(const RowId& row) const;
};

}  // namespace pgquorum::replication::sim

#include "base/pure.h"
