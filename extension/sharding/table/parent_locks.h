// Checks the foreign keys of written rows in batches. A batch never waits and never refuses a row:
// one whose parents it could not lock gets PostgreSQL's own check, with its waits and errors.
#pragma once

#include "extension/sharding/nodes.h"

extern "C" {
#include "executor/spi.h"
}

namespace pgquorum::sharding {

// Whether all rows that this kept row refers to are locked FOR KEY SHARE. Locks those of the rows
// that were written after it too.
bool HasLockedParents(Oid relation, const ItemPointerData& row);
// At the end of the transaction.
void ForgetLockedParents();

// Whether "=" means the key's own operators, here and at a group.
bool HasPlainEquality(Relation child, Relation parent, const ForeignKeyCacheInfo& key);

// Connected to SPI, with the rights of PostgreSQL's queries on the table. An abort restores the
// user.
template <typename F>
void AsForeignKeyOf(Relation table, F body) {
  Oid user = InvalidOid;
  int security = 0;
  GetUserIdAndSecContext(&user, &security);
  SetUserIdAndSecContext(table->rd_rel->relowner,
                         security | SECURITY_LOCAL_USERID_CHANGE | SECURITY_NOFORCE_RLS);
  SPI_connect();
  body();
  SPI_finish();
  SetUserIdAndSecContext(user, security);
}

}  // namespace pgquorum::sharding
