// Row locks that a group takes by a query, rather than by a row's tid.
#pragma once

#include "extension/sharding/session/fragment.h"

namespace pgquorum::sharding {

const char* LockingClause(LockTupleMode mode, LockWaitPolicy policy);

// Whether FOR KEY SHARE may lock a row of this reference table at any copy, so that the check of a
// foreign key needs no second group. The one lock that it conflicts with is then taken at all.
// Every other lock is at the first copy.
bool SharesKeysAtAnyCopy(Relation relation);

// FOR UPDATE, on a row that is locked at the first copy. False if the policy skips it.
bool LockOtherCopies(Relation relation, TupleTableSlot* row, CommandId command,
                     LockWaitPolicy policy);

}  // namespace pgquorum::sharding
