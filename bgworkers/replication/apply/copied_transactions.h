// Rows of a table without a key have no identity, so a copy and the streams avoid duplicates for a
// transaction as a whole, by its commit timestamp and site (docs/design/0032).
#pragma once

#include <cstdint>

#include "multimaster/clock/hlc.h"

#include "pgcommon/pg.h"

extern "C" {
#include "datatype/timestamp.h"
}

namespace pgquorum::replication::server {

// Whether a copy has brought what that transaction did to the table. Waits for a copy that is under
// way, and keeps the next one waiting.
bool CameByCopy(Oid table, const Stamp& stamp);

// Keeps apply workers out of the table, across transactions, until the calling one ends the copy or
// aborts a transaction. Call it in a transaction.
void BeginKeylessCopy(Oid table);
void EndKeylessCopy(Oid table);

// In the transaction that copies those rows: makes the stream skip them.
void RecordCopiedTransaction(Oid table, TimestampTz time, uint16_t site);

}  // namespace pgquorum::replication::server
