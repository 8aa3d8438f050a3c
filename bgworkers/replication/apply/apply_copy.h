#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlogdefs.h"
}

namespace pgquorum::replication::server {

// Whether this site lacks rows of the worker's peer that no stream brings: it has joined through
// it, one of them has failed over, or the peer has added tables that had rows.
bool CopyIsPending();
// The same for a copy of all tables, without waiting for anybody.
bool FullCopyIsPending();

// Takes them from the peer: every row and every tombstone with its stamp, as if its own transaction
// came late. What streams in from others meanwhile meets them as it would meet a late transaction:
// the order does not matter, and an interrupted copy is begun again from its start.
void CopyTables();

// The replication origin of a site, this one included; made when there is none. In transactions of
// its own.
RepOriginId OriginOf(uint16_t site);

}  // namespace pgquorum::replication::server
