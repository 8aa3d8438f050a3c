// What the processes of a database let each other know: how far the decoder is, how long writers
// have to wait when peers take changes more slowly than they come, how often writers got what they
// had waited for.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlogdefs.h"
}

namespace pgquorum::replication::server {

struct SpoolState {
  XLogRecPtr decoded;       // changes up to here can be sent; 0: nothing is captured
  uint64_t bytes;           // on disk
  uint32_t write_delay_ms;  // for each commit of replicated rows
};
void PublishSpoolState(const SpoolState& state);
SpoolState ReadSpoolState();

// Whether a majority of the group says so. Replicated rows are not committed then: they would have
// times that nobody takes, and could not be overwritten before these have come.
void PublishClockIsAhead(bool ahead);
void RefuseIfClockIsAhead();

// A commit has waited for other sites, and whether they had applied it in time.
void CountQuorumWrite(bool applied);

// After the commit, with its locks gone. Ends with the session or when the statement is canceled,
// which has then succeeded all the same.
void DelayWriter();

}  // namespace pgquorum::replication::server
