// Opens libpq connections from a server process. Waits obey interrupts.
#pragma once

#include "pgcommon/pg.h"

struct pg_conn;
struct StringInfoData;

namespace pgquorum::replication::server {

inline constexpr long kWakeMs = 1'000;

// Returns whether the socket is ready.
bool WaitForSocket(pg_conn* link, uint32_t events, long timeout_ms);

// The connection option that sets pinned_settings.h.
const char* PinnedOptions();

// On failure, appends libpq's message. `*link` is set as soon as there is something to close.
bool TryHost(pg_conn** link, const char* conninfo, const char* application_name,
             const char* options, long timeout_ms, StringInfoData* failures);

}  // namespace pgquorum::replication::server
