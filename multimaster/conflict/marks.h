// The short form of what is kept beside a row (kept.h), for column-level merging by stamp.
//
// When the newest write had seen all others, the row has every value that matters, and what is left
// to keep is when each column got its own. Those of the newest write are kept as "the row's", so an
// update of the same columns leaves the bytes as they are. Nothing here needs a value.
//
//   bytes: kMarksForm, then a stamp for each column; pending: the row's
#pragma once

#include <span>
#include <string>
#include <string_view>

#include "multimaster/conflict/row.h"

namespace pgquorum::replication {

// Whether rows of such a table can have it.
bool AllowsMarksForm(const RowShape& shape);
bool IsMarksForm(std::string_view kept);

// `row`: the stamp of the table's row. Replaces what is in `out`, whose memory is used again.
void EncodeMarks(std::span<const Stamp> marks, const Stamp& row, std::string& out);
// Fills `marks`, a place for each column. `kept` is empty when nothing is kept: one write explains
// the row. `row` is zero when it is forgotten. False: `kept` has another form, or is damaged.
bool DecodeMarks(std::string_view kept, const Stamp& row, std::span<Stamp> marks);

}  // namespace pgquorum::replication

#include "base/pure.h"
