// References that must not get their ON DELETE SET NULL or SET DEFAULT, because the parent was not
// deleted. Their rows are displaced instead. Only the site that wrote the row knows that for sure,
// so sites pass pgquorum_internal.restricted_reference on to each other. Everything here may raise.
#pragma once

#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

// `value`: RowReference::shared_hash.
void RestrictReference(Oid table, bytea* key, int64_t value);
bool IsRestricted(Oid table, const bytea* key, int64_t value);

// For each apply worker, outside of transactions.
void ShareRestrictions();

}  // namespace pgquorum::replication::server
