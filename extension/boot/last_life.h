// What the server's last life has left in pg_wal and the control file, looked at before recovery
// begins (docs/design/0026-timelines-at-boot.md). At a start and after a crash of a backend, in the
// postmaster, while no other process runs.
#pragma once

#include <string>

#include "base/status.h"

namespace pgquorum::boot {

// Records a timeline that was begun without an order (cluster/identity/timelines.h), completes a
// half-received first segment of a timeline, and removes segments without a history. Before
// standby.signal is written anew. `repair_failed`: pg_rewind's recovery may have made the control
// file look like a writer's. After an error recovery must not begin.
Status AccountForLastLife(const std::string& state_directory, bool repair_failed);

// Lets pg_rewind work on a crashed directory without the recovery that it would undo
// (docs/design/0026-timelines-at-boot.md): reads the WAL to its end, and makes the
// control file that of a standby which was shut down and is consistent there. False, with nothing
// changed, if that would not do.
bool SkipCrashRecovery();

// pg_rewind installs the source's control file, but leaves most pages as they are. If this server
// had no data checksums at its start, this takes them out of that file again.
void KeepChecksumsOff();

}  // namespace pgquorum::boot
