// Ordinary number columns that merge as counters.
//
// Such a column has two places. A version's image has the number as its writer left it. The merging
// values have its tally (crdt/tally.h), whose sum the row shows unless that breaks a constraint. A
// table's row holds no tally: a TableRow has the empty one in its place, which marks the column.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "multimaster/conflict/kept.h"

namespace pgquorum::replication {

// As Merging::values.
using MergingValues = std::vector<std::string>;

bool HasCounters(const MergingValues& values);
// What a table's row has of them.
MergingValues AsInRow(MergingValues values);

// Of a row that `site` has inserted. Site zero: nobody knows who has.
MergingValues Started(const TableRow& row, SiteId site);
// Of a row that nothing kept is about. Changing a counter is always written down, so its writer has
// either left the `known` tallies alone, or knew none and has inserted it.
MergingValues Implied(const TableRow& row, const MergingValues& known);
// Of a row that a user at `site` updates. kErrMalformedState for a damaged tally.
// `corrects`: counts that `before` does not show are given up.
Result<MergingValues> Counted(const MergingValues& known, const TableRow& before,
                              const TableRow& after, SiteId site, bool corrects);

// kErrMalformedState unless both are tallies.
Result<std::string> JoinTallies(std::string_view a, std::string_view b);

// The image with the sums of the tallies. A number that equals its sum stays as it is written.
Image WithSums(Image image, const MergingValues& values);
bool SameButForCounters(const Image& a, const Image& b, const MergingValues& values);

}  // namespace pgquorum::replication

#include "base/pure.h"
