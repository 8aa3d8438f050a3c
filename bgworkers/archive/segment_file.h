// Segment files in pg_wal.
#pragma once

#include "base/status.h"

namespace pgquorum::archiver {

// False if the file is absent, or holds other WAL than `name` says, as a recycled file does. Other
// errors are left to whoever reads it.
bool HoldsSegment(const char* path, const char* name);

// Copies a segment from another member into pg_wal, durably.
Status FetchSegment(const char* name, const char* conninfo);

}  // namespace pgquorum::archiver
