// What the archiver process must attend to while the module keeps it from its main loop.
#pragma once

#include "pgcommon/pg.h"

namespace pgquorum::archiver {

// Handles reloads. Ends the process when the consensus worker is gone, which is how a shutdown
// shows: the next primary goes on, and the postmaster starts a new archiver if it needs one.
void HandleInterrupts();
// Does that, and waits a moment, or until the latch is set or `socket` is readable.
void Wait(pgsocket socket = PGINVALID_SOCKET);

void WakeWorker();

// For a process that the consensus worker has started: its successor starts another.
void EndWithWorker(int pid);

}  // namespace pgquorum::archiver
