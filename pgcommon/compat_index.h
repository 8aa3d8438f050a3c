// The part of compat.h about index access methods that are derived from built-in ones.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/amapi.h"
}

namespace pgquorum::compat {

// What later versions have added for heap tables and for pages in shared buffers.
inline void DisableBufferFeatures([[maybe_unused]] IndexAmRoutine* routine) {
#if PG_VERSION_NUM >= 160000
  routine->amsummarizing = false;  // so that its columns block HOT updates
#endif
#if PG_VERSION_NUM >= 170000
  routine->amcanbuildparallel = false;
  routine->aminsertcleanup = nullptr;
#endif
}

}  // namespace pgquorum::compat
