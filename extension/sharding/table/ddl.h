// Schema changes run on the coordinator's table as usual. Then pgquorum_internal.sync_chunks()
// compares its definition with the one that the chunks have, and changes them in the same
// transaction.
#pragma once

#include "extension/sharding/catalog.h"

namespace pgquorum::sharding {

// Raises if it has no chunks. The new table of a rewrite gets them here.
Table TableOf(Relation relation);
// Also applies what a running ALTER TABLE has changed so far.
Table TableToScan(Relation relation);
// A statement is checking rows against a new constraint, so it must see the latest.
bool ValidatesRows();

void BeforeDdl(Node* statement);
void AfterDdl(Node* statement);
// Before each commit, for the statements that commit by themselves: VACUUM FULL, REINDEX, and
// those with CONCURRENTLY.
void SyncRewrittenTables();
// The transaction or a subtransaction has failed.
void AbortDdl();

// The table is truncated, or made for a rewrite.
void OnNewStorage(Relation relation);
// For each row. Tells the client every ten seconds.
void ReportRewrite();
void FinishRewrite(Relation relation);

[[noreturn]] void RefuseSystemColumns();

}  // namespace pgquorum::sharding
