// What is declared about a replicated table. It stands in the arguments of its guard trigger, so
// that the decoder reads in the log's past what was in force then, and nobody asks a catalogue.
#pragma once

#include "multimaster/conflict/policy.h"

#include "pgcommon/pg.h"

extern "C" {
#include "catalog/pg_attribute.h"
#include "executor/tuptable.h"
#include "nodes/bitmapset.h"
#include "utils/rel.h"
}

namespace pgquorum::replication::server {

struct TableRules : Strategies {
  uint16_t own_site;  // zero where nothing needs it: last_writer_wins of plain columns
  uint16_t primary_site;
  Oid root;  // the table that was added to the group: this one, or the one it is a partition of
  bool column_level;
  bool key_updates;
  DeletionRule deletions;
  char* conflict_function;  // of strategy custom, qualified and quoted; else null
  Bitmapset* merging;       // numbers of the columns of replicated types
  Bitmapset* counters;      // of the ordinary columns that merge as counters
  // Whether rows have more state than two stamps (core/conflict/kept.h).
  bool keeps_state;
  bool allows_marks;         // of that state, the short form (core/conflict/marks.h)
  bool text_needs_settings;  // a value's text may depend on the session: DateStyle and the like

  // Whether some conflicts leave sites different.
  bool LeavesConflicts() const;
  bool Merges(AttrNumber column) const { return bms_is_member(column, merging); }
  bool Counts(AttrNumber column) const { return bms_is_member(column, counters); }
  bool HasMergingValues() const { return merging != nullptr || counters != nullptr; }
};

// Valid until the next call; null when the table has no guard. A disabled one still says what
// applies to changes that come. Raises.
const TableRules* FindRules(Relation relation);
// Raises 55000 in place of null: a table may leave the group while its lock is waited for.
const TableRules& RulesOf(Relation relation);

// As the cores want them. `columns`: as many places as the table ever had columns.
TablePolicy PolicyOf(const TableRules& rules, int columns);

// Whether values of the column are sent: not those that each site computes from the others.
bool Travels(Form_pg_attribute column);
// Whether two rows, taken apart, would be sent with the same at place `i`.
bool SameValue(TupleTableSlot* a, TupleTableSlot* b, std::size_t i);

// Whether the type is one of schema crdt.
bool IsMergingType(Oid type);

}  // namespace pgquorum::replication::server
