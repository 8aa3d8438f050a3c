// What the server's last life has left in pg_wal and the control file, looked at before recovery
// begins (docs/design/0026-timelines-at-boot.md). At a start and after a crash of a backend, in the
// postmaster, while no other process runs.
#pragma once

#include <string>

#include "base/status.h"

namespace pgquorum::boot {

// Records a timeline that was begun without an order (extension/identity/timelines.h), before
// standby.signal is written anew. `repair_failed`: pg_rewind's recovery may have made the control
// file look like a writer's. After an error recovery must not begin.
Status JudgeTimelines(const std::string& state_directory, bool repair_failed);

// A new timeline's first segment begins with a copy of its parent's WAL, and recovery reads only
// the newest file of a segment. A standby that died while it received that copy would come back
// without WAL that it has acknowledged, and still has in the parent's file: this completes the
// copy. After an error recovery must not begin.
Status CompleteFirstSegments();

// Removes segments of timelines that are newer than every history file. pg_rewind keeps such a file
// (filemap.c, keepwal), and a promotion makes one before its history. Recovery cannot reach them
// now, but would replay them once the cluster has begun a timeline with that id.
Status RemoveOrphanedSegments();

}  // namespace pgquorum::boot
