// What a sender does when it cannot read changes that the decoder has spooled. The files may just
// be changing, so it waits. Then it restarts the decoder, whose start checks and repairs them. If
// that does not help, the changes are gone, and the peer is parked.
#pragma once

#include <cstdint>

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlogdefs.h"
}

namespace pgquorum::replication::server {

// The sender has got on, has all that there is, or begins.
void NoteSpoolReadable();
// The changes behind `position` cannot be read. Raises once the peer is parked.
void NoteSpoolUnreadable(uint16_t peer, XLogRecPtr position);

// Why nothing is sent; empty if the spool is not the reason.
const char* SpoolStall();

}  // namespace pgquorum::replication::server
