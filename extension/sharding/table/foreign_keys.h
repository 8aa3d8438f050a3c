// What the batches of a foreign key's child (parent_locks.h) and parent (removed_keys.h) share.
#pragma once

#include "extension/sharding/nodes.h"

extern "C" {
#include "catalog/pg_constraint.h"
#include "commands/trigger.h"
#include "executor/spi.h"
}

namespace pgquorum::sharding {

// For each call of a foreign key's trigger. True if a batch has left nothing to do.
bool SettleForeignKey(const TriggerData* call);
// At the end of the transaction.
void ForgetForeignKeyBatches();

// Zeroed if there is none.
FormData_pg_constraint ConstraintOf(Oid constraint);
// A copy, or null.
const ForeignKeyCacheInfo* FindForeignKey(Relation child, const Trigger& trigger);

// How one column of a key is compared.
enum class KeyEquality {
  kUnknown,
  kBuiltIn,      // of a scalar type: "=" means the key's operator, here and at a group
  kAsStored,     // "=" does at a group: enums, and the other built-in types
  kOwnOperator,  // of a scalar type that the groups store as bytea
  kOnlyHere,     // of a user's array, range or composite type, for example
};
KeyEquality EqualityOf(Relation child, Relation parent, const ForeignKeyCacheInfo& key, int place);
bool HasKnownEquality(Relation child, Relation parent, const ForeignKeyCacheInfo& key);
// As far as the types tell.
bool GroupsCanCompare(Relation child, Relation parent, const ForeignKeyCacheInfo& key);

// Of a table or trigger, for the rest of the transaction. Each depth of triggers has its own, so
// that a trigger's writes do not displace it.
template <typename Batch>
Batch& LatestBatch(List*& batches, Oid owner) {
  const int depth = DatumGetInt32(DirectFunctionCall1(pg_trigger_depth, 0));
  for (Batch* batch : Each<Batch>(batches)) {
    if (batch->owner == owner && batch->trigger_depth == depth) {
      return *batch;
    }
  }
  InContext(TopTransactionContext, [&] {
    batches = lcons(&(*New<Batch>() = {owner, depth}), batches);
  });
  return *static_cast<Batch*>(linitial(batches));
}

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
