// A cancel request that does not wait for ever.
#pragma once

#include "pgcommon/pg.h"

#include <libpq-fe.h>

namespace pgquorum::remote {

// True if the server has taken it. Gives up after `timeout_ms`, when this process is to terminate,
// and when its postmaster dies. Does not raise.
bool SendCancel(PGconn* connection, long timeout_ms);

}  // namespace pgquorum::remote
