// Ordinary number columns that merge as counters (multimaster/conflict/counters.h): which they are,
// and how their tallies are locked and sent. Functions may raise.
#pragma once

#include "multimaster/change/record.h"
#include "multimaster/conflict/counters.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/htup.h"
#include "nodes/bitmapset.h"
#include "utils/rel.h"
}

#include "bgworkers/replication/metadata/table_rules.h"

namespace pgquorum::replication::server {

// The numbers of those with CHECK (crdt.is_counter(column)), in TopMemoryContext.
Bitmapset* CounterColumns(Relation relation);

// Before an insert: waits for those who write the row with its key, and locks that row if there is
// one then. Updates lock the row before its tallies, so an upsert has to as well; and one that
// comes after a deletion has to know of it.
bool LockExistingRow(Relation relation, HeapTuple inserted);

// As Knowledge::tallies. Does not raise.
Image TalliesToSend(TupleDesc descriptor, const MergingValues& values);
// Gives `incoming`, the row that `site` has sent, its tallies.
void TakeTallies(const TableRules& rules, Relation relation, const RelationRecord& remote,
                 const RowRecord& row, SiteId site, TableRow& incoming);

// Whether the counters of `image` are in the ranges of their types.
bool CountersFit(const TableRules& rules, TupleDesc descriptor, const Image& image);

}  // namespace pgquorum::replication::server
