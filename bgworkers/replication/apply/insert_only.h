// Replicated tables without a primary key. Their rows have no identity, so duplicates are avoided
// for a transaction's rows as a whole, by its commit timestamp and site (docs/design/0032).
#pragma once

#include <cstdint>

#include "multimaster/change/record.h"

#include "bgworkers/replication/apply/apply_row.h"
#include "pgcommon/pg.h"

extern "C" {
#include "datatype/timestamp.h"
#include "utils/rel.h"
}

namespace pgquorum::replication::server {

// Inserts a row into `leaf`, the table or its partition, unless a copy has brought its transaction.
// Raises 0A000 for an update or a delete.
RowOutcome ApplyInsertOnly(const ApplyContext& context, Relation leaf, const RelationRecord& remote,
                           const RowRecord& row);

// Keeps apply workers from inserting into the table, across transactions, until the calling one
// ends the copy or aborts a transaction. Call it in a transaction.
void BeginInsertOnlyCopy(Oid table);
void EndInsertOnlyCopy(Oid table);

// In the transaction that copies those rows: makes the stream skip them.
void RecordCopiedTransaction(Oid table, TimestampTz time, uint16_t site);

}  // namespace pgquorum::replication::server
