// The coordinator's indexes of a distributed table stay empty: they serve constraints, plans and
// dumps, and the chunks have the entries.
// ON CONFLICT searches its arbiters, inserts, adds index entries, and starts over if one conflicts.
// Here the search only names the arbiters, the insert asks the group, and the second search returns
// the row that the group reported.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

// For the indexes that the executor has open.
void KeepIndexesEmpty(Relation table);
// Also for those that DROP INDEX CONCURRENTLY has taken off the table's list since.
void KeepDeadIndexesEmpty(Relation table);
// When the executor has started.
void PrepareUpserts(EState* executor);
// The executor opens a partition only when a row goes there.
void PreparePartition(Relation table);

// The caller frees the list.
List* TakeArbiters();
void ReportConflict(ItemPointerData row);
// After an error.
void ForgetUpsert();

}  // namespace pgquorum::sharding
