// Standbys inside of this site: what they lack a failover takes away.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlogdefs.h"
}

namespace pgquorum::replication::server {

// Up to where the log is on disk here and, where there are synchronous standbys, at as many of them
// as a commit waits for.
XLogRecPtr SurvivingEnd();

// Whether those standbys get the flushed log up to `end` within a short time. Does not raise.
bool AwaitSurvival(XLogRecPtr end);

}  // namespace pgquorum::replication::server
