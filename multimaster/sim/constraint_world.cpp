#include "multimaster/sim/constraint_world.h"

#include <algorithm>
#include <cstdio>
#include <utility>

#include "base/pure.h"

namespace pgquorum::replication::sim {
namespace {

constexpr uint64_t kKeys = 5;
constexpr uint64_t kUniqueValues = 5;
constexpr int kCuts = 3;
constexpr int kStepsOfACut = 60;
constexpr int kMostRounds = 10;
constexpr int kMostPasses = 100;
constexpr int kMostAttempts = 1'000;
constexpr uint64_t kAttemptMs = 1'000;

Origin OriginAt(std::size_t site) {
  return {SiteId(static_cast<uint16_t>(site + 1)), 1};
}

std::string RowText(const RowId& row) {
  return (row.first == kTeams ? "team " : "member ") + std::to_string(row.second);
}

std::string RowsText(const ShownRows& rows) {
  std::string text;
  for (const auto& [row, cells] : rows) {
    text += " " + RowText(row) + ":";
    for (std::size_t cell = kUniqueCell; cell < cells.size(); ++cell) {
      text += std::to_string(cells[cell]);
    }
  }
  return text;
}

// The row as it is with its team's present code, if it is still the one that was left behind.
std::optional<ShownRows> WithRenameFollowed(const ConstraintSite& site, const RowId& row) {
  const auto& [stamp, team] = site.left_behind.at(row);
  const RowWrite& write = site.known.at(row);
  if (write.stamp != stamp || !write.cells || site.shown.contains(row) ||
      !site.shown.contains(team)) {
    return std::nullopt;
  }
  ShownRows rows = site.shown;
  rows[row] = *write.cells;
  rows[row][kTeamCode.cell] = rows[team][kUniqueCell];
  return HoldsConstraints(rows) ? std::optional(rows) : std::nullopt;
}

}  // namespace

std::string ConstraintWorld::Run() {
  for (int cut = 0; cut < kCuts && failure_.empty(); ++cut) {
    for (int step = 0; step < kStepsOfACut; ++step) {
      const std::size_t site = random_.Below(kSites);
      if (random_.Chance(2, 3)) {
        Write(site);
      } else if (random_.Chance(1, 3)) {
        sites_[site].Return(!bugs_.ancestors_not_walked, coverage_);
        ShareRestrictions(site);
      } else {
        Hear(site, random_.Below(kSites));
      }
      CheckSite(site);
    }
    Settle();
    CheckSettled();
    for (ConstraintSite& site : sites_) {
      site.updated_codes.clear();
    }
    if (random_.Chance(1, 3)) {
      Migrate();
    }
  }
  return failure_;
}

Cells ConstraintWorld::DrawRow(const ShownRows& rows, const RowId& row) {
  Cells cells = {row.second, static_cast<int>(random_.Between(1, kUniqueValues))};
  for (const ForeignKeyModel& key : kForeignKeys) {
    auto parent = rows.find({key.parent, static_cast<int>(random_.Between(1, kKeys))});
    if (key.table == row.first && parent != rows.end() && random_.Chance(2, 3)) {
      cells[key.cell] = parent->second[key.parent_cell];
    }
  }
  return cells;
}

// One statement, with its referential actions.
void ConstraintWorld::ChangeRows(ShownRows& rows) {
  const RowId row = {random_.Below(2), static_cast<int>(random_.Between(1, kKeys))};
  if (rows.contains(row) && random_.Chance(1, 3)) {
    rows.erase(row);
    MendOrphans(rows);
    return;
  }
  const int code = row.first == kTeams && rows.contains(row) ? rows[row][kUniqueCell] : 0;
  rows[row] = DrawRow(rows, row);
  for (auto& [member, cells] : rows) {
    if (code != 0 && member.first == kMembers && cells[kTeamCode.cell] == code) {
      cells[kTeamCode.cell] = rows[row][kUniqueCell];
    }
  }
  const RowId lead = {kMembers, static_cast<int>(random_.Between(1, kKeys))};
  if (row.first == kTeams && random_.Chance(1, 2)) {  // they reference each other
    rows[lead] = DrawRow(rows, lead);
    rows[lead][kForeignKeys[1].cell] = row.second;
    rows[row][kForeignKeys[0].cell] = lead.second;
  }
}

bool ConstraintWorld::IsDisplacedEverywhere(const RowId& row, const Stamp& stamp) const {
  return std::ranges::all_of(sites_, [&](const ConstraintSite& site) {
    return site.known.contains(row) && site.known.at(row).stamp == stamp &&
           !site.shown.contains(row);
  });
}

void ConstraintWorld::Write(std::size_t site) {
  const ConstraintSite& here = sites_[site];
  ShownRows after = here.shown;
  ChangeRows(after);
  if (!HoldsConstraints(after)) {
    return;
  }
  std::vector<RowId> rivals;
  for (const auto& [row, cells] : here.shown) {
    for (const RowId& rival : after.contains(row) ? std::vector<RowId>() : here.RivalsOf(row)) {
      if (!IsDisplacedEverywhere(rival, here.known.at(rival).stamp) && !bugs_.late_rivals_deleted) {
        continue;
      }
      for (const ConstraintSite& other : sites_) {
        if (other.known.contains(rival) &&
            other.known.at(rival).stamp > here.known.at(rival).stamp) {
          Fail(RowText(rival) + " is deleted as a rival although it has been written since");
        }
      }
      rivals.push_back(rival);
      deleted_rivals_[site][rival] = here.known.at(rival).stamp;
      coverage_.Hit(Point::kRivalDeleted);
    }
  }
  Commit(site, after, bugs_.rivals_survive_delete ? std::vector<RowId>() : rivals);
}

void ConstraintWorld::Commit(std::size_t site, const ShownRows& after,
                             const std::vector<RowId>& discarded) {
  ConstraintSite& here = sites_[site];
  const Stamp stamp{Hlc(++now_ms_), OriginAt(site)};
  Sent sent;
  for (const auto& [row, cells] : here.shown) {
    if (!after.contains(row)) {
      sent.writes[row] = {stamp, std::nullopt};
    }
  }
  for (const RowId& row : discarded) {
    sent.writes[row] = {stamp, std::nullopt};
  }
  for (const auto& [row, cells] : after) {
    if (!here.shown.contains(row) || here.shown[row] != cells) {
      sent.writes[row] = {stamp, cells};
    }
  }
  for (const auto& [row, write] : sent.writes) {
    here.NoteUpdate(row, write.cells);
    here.known[row] = write;
  }
  here.shown = after;
  sent.fails_at = random_.Chance(1, 50) ? random_.Below(kSites) : kSites;
  sent_[site].push_back(std::move(sent));
}

// ON UPDATE CASCADE, as a write of the site that wrote the row.
bool ConstraintWorld::FollowRenames(std::size_t site) {
  bool wrote = false;
  for (const auto& [row, team] : sites_[site].left_behind) {
    std::optional<ShownRows> after = WithRenameFollowed(sites_[site], row);
    if (after && !bugs_.renames_not_followed) {
      Commit(site, *after, {});
      coverage_.Hit(Point::kRenameFollowed);
      wrote = true;
    }
  }
  return wrote;
}

// Whether a peer has taken a new one.
bool ConstraintWorld::ShareRestrictions(std::size_t site) {
  ConstraintSite& here = sites_[site];
  std::erase_if(here.restrictions,
                [&](const Restriction& entry) { return !here.IsContested(entry.first); });
  bool taken = false;
  for (const Restriction& entry : here.restrictions) {
    for (ConstraintSite& peer : sites_) {
      taken = (peer.IsContested(entry.first) && peer.restrictions.insert(entry).second) || taken;
    }
  }
  return taken;
}

// One attempt. False: there is nothing to hear.
bool ConstraintWorld::Hear(std::size_t site, std::size_t from) {
  Stream& stream = streams_[site][from];
  if (site == from || stream.applied == sent_[from].size()) {
    return false;
  }
  const Sent& sent = sent_[from][stream.applied];
  const uint64_t transaction = stream.applied + 1;
  if (sent.fails_at != site) {
    sites_[site].Apply(sent.writes, OriginAt(site));
  } else if (stream.retries.ModeOf(transaction) == ApplyMode::kLastAttempt) {
    dead_letters_[site].push_back(sent.writes);
    coverage_.Hit(Point::kDeadLetter);
  } else {
    now_ms_ += kAttemptMs;
    stream.retries.NoteFailure({transaction, "40001", "it lasts", false},
                               static_cast<int64_t>(now_ms_));
    return true;
  }
  ++stream.applied;
  return true;
}

void ConstraintWorld::Settle() {
  int passes = 0;
  for (bool busy = true; busy && failure_.empty();) {
    busy = false;
    if (++passes == kMostPasses) {
      return Fail("the sites do not come to rest");
    }
    for (std::size_t site = 0; site < kSites; ++site) {
      const std::size_t first = random_.Below(kSites);
      int attempts = 0;
      while (Hear(site, first) || Hear(site, (first + 1) % kSites) ||
             Hear(site, (first + 2) % kSites)) {
        CheckSite(site);
        if (++attempts == kMostAttempts) {
          return Fail("a row has stopped a stream");
        }
      }
      for (const RowWrites& letter : std::exchange(dead_letters_[site], {})) {
        sites_[site].Apply(letter, OriginAt(site));  // its cause has been removed
      }
      for (int round = 0; sites_[site].Return(!bugs_.ancestors_not_walked, coverage_); ++round) {
        CheckSite(site);
        ShareRestrictions(site);
        busy = true;
        if (round == kMostRounds) {
          return Fail("displaced rows do not come to rest");
        }
      }
      busy = FollowRenames(site) || busy;
    }
    for (std::size_t site = 0; site < kSites; ++site) {
      busy = ShareRestrictions(site) || busy;
    }
  }
}

// It writes every row at all sites at once. Such rows are older than all others.
void ConstraintWorld::Migrate() {
  const ShownRows before = sites_[0].shown;
  for (ConstraintSite& site : sites_) {
    for (const auto& [row, cells] : site.shown) {
      for (const RowId& rival : site.RivalsOf(row)) {
        coverage_.Hit(Point::kRivalMigrated);
        if (!bugs_.rivals_survive_migration) {
          site.known[rival].cells.reset();
        }
      }
      site.known[row] = {Stamp{Hlc(1), Origin()}, cells};
    }
  }
  deleted_rivals_ = {};
  Settle();
  for (const auto& [row, cells] : before) {
    if (!sites_[0].shown.contains(row)) {
      Fail(RowText(row) + " has left after a migration wrote it");
    }
  }
}

void ConstraintWorld::CheckSite(std::size_t site) {
  const ConstraintSite& here = sites_[site];
  if (trace_) {
    std::printf("site %zu shows%s\n", site + 1, RowsText(here.shown).c_str());
  }
  if (!HoldsConstraints(here.shown)) {
    Fail("a constraint is violated:" + RowsText(here.shown));
  }
  for (const auto& [row, stamp] : deleted_rivals_[site]) {
    if (here.shown.contains(row) && here.known.at(row).stamp == stamp) {
      Fail(RowText(row) + " has come back after its rival was deleted");
    }
  }
}

void ConstraintWorld::CheckSettled() {
  const ConstraintSite& first = sites_[0];
  for (const ConstraintSite& site : sites_) {
    if (site.shown != first.shown) {
      Fail("sites differ:" + RowsText(first.shown) + " and" + RowsText(site.shown));
    }
    for (const auto& [row, team] : site.left_behind) {
      if (WithRenameFollowed(site, row)) {
        Fail(RowText(row) + " has not followed its team's new code");
      }
    }
  }
  ShownRows written;
  for (const auto& [row, write] : first.known) {
    if (write.cells && first.shown.contains(row)) {
      written[row] = *write.cells;
      CheckSponsor(row, (*write.cells)[kSponsor.cell]);
      coverage_.Hit(Point::kReferenceCleared, *write.cells != first.shown.at(row) ? 1 : 0);
    } else if (write.cells) {
      CheckWithheld(row);
    }
  }
  MendOrphans(written);
  if (written != first.shown) {
    Fail("a reference is cleared without need:" + RowsText(first.shown));
  }
}

// Of a shown row. No site may know that the code was updated, unless a row still has it.
void ConstraintWorld::CheckSponsor(const RowId& row, int code) {
  for (const ConstraintSite& site : sites_) {
    if (site.updated_codes.contains(code) && !site.KnowsCode(code)) {
      Fail(RowText(row) + " has lost a sponsor that was not deleted");
    }
  }
}

// It must not fit into the tables together with the rows whose keys it needs.
void ConstraintWorld::CheckWithheld(const RowId& row) {
  const ConstraintSite& site = sites_[0];
  ShownRows rows = site.shown;
  for (std::vector<RowId> wanted = {row}; !wanted.empty();) {
    const RowId next = wanted.back();
    wanted.pop_back();
    auto write = site.known.find(next);
    if (rows.contains(next) || write == site.known.end() || !write->second.cells) {
      continue;
    }
    const Cells& cells = rows[next] = write->second.cells.value();
    for (const ForeignKeyModel& key : kForeignKeys) {
      if (key.table == next.first && key.action == OnMissing::kDisplace &&
          key.parent_cell == kKeyCell) {
        wanted.emplace_back(key.parent, cells[key.cell]);
      }
    }
  }
  MendOrphans(rows, [&](const Restriction& reference) {
    const bool restricted =
        site.restrictions.contains(reference) && !site.KnowsCode(reference.second);
    coverage_.Hit(Point::kRestrictedAmongRivals, restricted ? 1 : 0);
    return restricted;
  });
  if (rows.contains(row) && HoldsConstraints(rows)) {
    Fail(RowText(row) + " is withheld without need:" + RowsText(rows));
  }
}

void ConstraintWorld::Fail(const std::string& what) {
  if (failure_.empty()) {
    failure_ = what;
  }
}

}  // namespace pgquorum::replication::sim
