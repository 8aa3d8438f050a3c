// Commits that return when enough sites have applied them.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "datatype/timestamp.h"
}

namespace pgquorum::replication::server {

// This transaction has written what other sites are to have. Returns whether it is the first time.
// Raises.
bool NoteReplicatedWrite();

// It has seen what was written at `time`: it does not commit before this site's clock has passed
// that, should the clock be set back meanwhile.
void NoteSeen(TimestampTz time);
// Just before the commit takes its time. Raises if the clock is far off.
void AwaitCommitTime();

// The commit is to return when all other sites have applied it, so many, however long it takes.
// Called before it; raises when one of them gets nothing from here.
void AwaitOtherSites(int others);

}  // namespace pgquorum::replication::server
