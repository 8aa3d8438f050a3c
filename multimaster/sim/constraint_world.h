// Three sites of constraint_site.h, whose users write while the streams lag. Some rows cannot be
// applied at some site.
//
// Checked at every step: the constraints hold; a row that was displaced when its rival was deleted
// stays away; a migration's rows stay. Checked whenever all has been heard: no stream has stopped;
// all sites show the same rows; no row is withheld, and no reference cleared, without need.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <vector>

#include "base/random.h"
#include "multimaster/conflict/apply_retries.h"
#include "multimaster/sim/constraint_site.h"
#include "multimaster/sim/world.h"

namespace pgquorum::replication::sim {

class ConstraintWorld {
 public:
  ConstraintWorld(uint64_t seed, const WorldBugs& bugs, Coverage& coverage, bool trace)
      : random_(seed), bugs_(bugs), coverage_(coverage), trace_(trace) {}
  // Empty, or what went wrong.
  std::string Run();

 private:
  static constexpr std::size_t kSites = 3;
  struct Sent {
    RowWrites writes;
    std::size_t fails_at = kSites;  // there it raises an error that looks as if it might pass
  };
  struct Stream {
    std::size_t applied = 0;
    ApplyRetries retries;
  };

  Cells DrawRow(const ShownRows& rows, const RowId& row);
  void ChangeRows(ShownRows& rows);
  bool IsDisplacedEverywhere(const RowId& row, const Stamp& stamp) const;
  void Write(std::size_t site);
  void Commit(std::size_t site, const ShownRows& after, const std::vector<RowId>& discarded);
  bool FollowRenames(std::size_t site);
  bool ShareRestrictions(std::size_t site);
  bool Hear(std::size_t site, std::size_t from);
  void Settle();
  void Migrate();

  void CheckSite(std::size_t site);
  void CheckSettled();
  void CheckSponsor(const RowId& row, int code);
  void CheckWithheld(const RowId& row);
  void Fail(const std::string& what);

  Random random_;
  WorldBugs bugs_;
  Coverage& coverage_;
  bool trace_;
  std::string failure_;
  uint64_t now_ms_ = 10;
  std::array<ConstraintSite, kSites> sites_;
  std::array<std::vector<Sent>, kSites> sent_;
  std::array<std::array<Stream, kSites>, kSites> streams_;  // at a site, from another
  std::array<std::vector<RowWrites>, kSites> dead_letters_;
  std::array<std::map<RowId, Stamp>, kSites> deleted_rivals_;
};

}  // namespace pgquorum::replication::sim

#include "base/pure.h"
