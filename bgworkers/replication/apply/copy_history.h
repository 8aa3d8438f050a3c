// Copying a table without a key whose rows were recently updated or deleted. Rows with values that
// the history of either site names are set aside, and merged with that history at the end.
#pragma once

#include <vector>

#include "base/status.h"

#include "bgworkers/replication/apply/apply_row.h"
#include "pgcommon/pg.h"
#include "pgcommon/remote/connection.h"

extern "C" {
#include "datatype/timestamp.h"
}

namespace pgquorum::replication::server {

// In a transaction with SPI, after the transactions whose rows are present have been read. What
// this keeps lives in `memory`. Returns the time before which this site has every change of the
// table, unless the copy is `initial`.
TimestampTz BeginHistoryCopy(Oid table, bool initial, MemoryContext memory);
// `literal`: the table's name as a string constant.
void ReadSourceHistory(Oid table, const char* literal);

// For each of the copied rows: whether it is set aside, and must not be inserted.
const std::vector<bool>& SetAsideCopiedRows(pg_result* rows);

// Calls `insert` in a subtransaction. Returns a unique violation, and raises other errors.
const Status& TryUniqueInsert(void (*insert)());

bool HasHistoryToMerge();
// In a transaction whose rows get no timestamp.
void MergeCopiedHistory(const ApplyContext& context, Oid table);

}  // namespace pgquorum::replication::server
