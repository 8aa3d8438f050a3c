// ACCESS EXCLUSIVE locks in the WAL (docs/design/0036).
//
// PostgreSQL logs such a lock as soon as it has it, and replay then cancels the relation's users.
// So an instance skips those records, once the primary has promised to log each lock again before
// the commit. It does that when its proxies have the lock.
#pragma once

#include <cstdint>
#include <span>

#include "pgcommon/pg.h"

struct XLogReaderState;

namespace pgquorum::fusion::server {

// The promise. It holds until this server stops, but a joiner may not have seen it. Raises.
void PromiseToLogLocks();
// Logs a lock that all standbys replay but those with these boot ids. Raises.
void LogLockExcept(Oid relation, std::span<const uint64_t> boots);
// In the startup process, before it replays the record.
void FilterReplayedLocks(XLogReaderState* record);

}  // namespace pgquorum::fusion::server
