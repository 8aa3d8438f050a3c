// Foreign keys of what is applied: looked at once the whole transaction is there, as a parent may
// go before its children and come after them.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "executor/tuptable.h"
#include "utils/rel.h"
}

namespace pgquorum::replication::server {

struct ApplyContext;

// What there is to look at after a row has been written: none, one or both of these. JSON texts in
// the current memory context, or null.
struct ReferenceChecks {
  Oid table = InvalidOid;
  char* written = nullptr;  // the row as it is now, when it may refer to others
  char* gone = nullptr;     // as it was, when others may refer to it
  bytea* key = nullptr;     // if the row has one
  // With `gone` and `key`: HashesOfParent() of the row as it was, if foreign keys have actions.
  const int64_t* vacated = nullptr;
};

// Leaves out what foreign_keys.h confirms at once.
ReferenceChecks ChecksOf(Relation relation, Oid table, TupleTableSlot* before,
                         TupleTableSlot* after);

// To be looked at later: at the end of the transaction, or when there are many.
// Raises 23503.
void CheckReferencesLater(const ReferenceChecks& checks);
void CheckReferencesNow();
void ForgetReferences();

// The same where rows that do not go with others leave their tables (displaced_rows.h): rows whose
// parents are missing get the actions of their foreign keys, or leave. 23503 is raised only for a
// row that cannot: its table is not replicated, or see displaced_keyless.h.
void QueueReferences(const ReferenceChecks& checks);
void SettleReferences(const ApplyContext& context);
// Of all tables: after a copy, whose rows did not come in the order in which they were written.
void DisplaceOrphans(const ApplyContext& context);

// Whether the table has a foreign key.
bool RefersToOthers(Relation relation);

}  // namespace pgquorum::replication::server
