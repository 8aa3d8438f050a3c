// Whose snapshots hold this process's horizon back. As for heap tables, those of its own database,
// and only while PostgreSQL has a snapshot there.
#pragma once

#include <cstddef>

#include "cachefusion/tx/commit_history.h"

namespace pgquorum::fusion::server {

// Once, before the first horizon. A process without a database counts all of them.
void ConfineHorizon(CommitHistory& history);
bool SharesHorizon(std::size_t process);
// Whether the process's TxSlot::oldest_snapshot counts.
bool HoldsHorizonBack(std::size_t process);
// Before each use of rows. A use without any snapshot is protected until the transaction ends.
void KeepHorizonIfNoSnapshot();

}  // namespace pgquorum::fusion::server
