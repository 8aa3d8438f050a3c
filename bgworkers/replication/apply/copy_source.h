// Reading rows from the site that is being copied, in the transaction that is open on its link.
#pragma once

#include "pgcommon/remote/connection.h"

namespace pgquorum::replication::server {

// Every result begins with a row's commit timestamp and site.
inline constexpr int kStampColumns = 2;
using TakeResult = void (*)(pg_result* rows, Oid table);

// Finds out what the other site's release can do. Call it before the others.
void BeginReadingSource(remote::Connection* link);

// False: it is of release 0.2.0 or older.
bool SourceHasHistory();

// What to select for a column of a user's table.
const char* SourceColumn(const char* name, Oid type);

// Each passes the rows to `take` in batches. `from` names one of pgquorum's tables as t.
void ReadCatalogRows(const char* columns, const char* from, Oid table, TakeResult take);
// Of a user's table, planned as its owner. `by_stamp`: a transaction's rows come together.
// `where`: a clause about the alias t.
void ReadTableRows(const char* columns, const char* name, bool by_stamp, Oid table, TakeResult take,
                   const char* where = "");
// The displaced rows of a table without a key, given as a literal, in the same form.
void ReadDisplacedKeyless(const char* columns, const char* name, Oid table, TakeResult take);
// Whether the other site has row metadata for rows that are in the table, given as a literal.
bool SourceHasRowMetadata(const char* table);

// A cell that holds bytes, in the current memory context.
bytea* BytesAt(pg_result* rows, int row, int column);

// Keys in row metadata hold enum values by OID. Replaces the other site's with this one's.
void TranslateKey(Oid table, char* key, std::size_t size);

}  // namespace pgquorum::replication::server
