// Writes that meet no other, of rows beside which only their columns' times are kept
// (core/conflict/marks.h): nearly all of a table with column-level merging. No value becomes text,
// and no state is loaded. Whatever else happens to such a row is for guard_kept.h and apply_kept.h.
//
// Who changes what is kept beside a row has locked the row. Everything here may raise.
#pragma once

#include <optional>
#include <span>

#include "pgcommon/pg.h"

extern "C" {
#include "commands/trigger.h"
}

#include "bgworkers/replication/apply/arrival.h"
#include "bgworkers/replication/apply/execution.h"

namespace pgquorum::replication::server {

// When each column got its value, by this site's columns; in the current memory context.
using Marks = std::span<Stamp>;
Marks MarksThatCame(const Arrival& in);

// A user's update. False: it is not such a write, and nothing was done.
bool GuardMarkedUpdate(const TriggerData* data, const TableRules& rules, bytea* key);

// Another site's insert or update, in `run.remote`. Nothing: it is not such a write.
std::optional<RowOutcome> ApplyMarkedRow(const Arrival& in, Execution& run);

}  // namespace pgquorum::replication::server
