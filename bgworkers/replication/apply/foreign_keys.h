// What can be told about an applied row's foreign keys without a query. It only ever confirms that
// they hold; everything else is left to the queries of apply_references.h.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "executor/tuptable.h"
#include "utils/relcache.h"
}

namespace pgquorum::replication::server {

// Whether each foreign key of `after` is null, is as in `before`, or references a row that exists.
// Such rows stay locked until the transaction ends. `before` is null for an insert.
bool ConfirmParents(Relation relation, TupleTableSlot* before, TupleTableSlot* after);

// Whether no value that other rows may reference is gone. `after` is null for a delete.
bool KeepsReferencedValues(Relation relation, TupleTableSlot* before, TupleTableSlot* after);

// The row as JSON in which the columns outside foreign keys are null.
char* KeyColumnsAsJson(Relation relation, TupleTableSlot* row);

}  // namespace pgquorum::replication::server
