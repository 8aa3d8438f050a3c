#include "pgcommon/extension_presence.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "miscadmin.h"
#include "utils/inval.h"
#include "utils/syscache.h"
}

#include "pgcommon/ask.h"

namespace pgquorum::pg {
namespace {

uint64 g_changes = 1;    // of the schema
uint64 g_looked_at = 0;  // g_changes when g_present was read
bool g_present = false;
bool g_follows = false;

// A `changed` of 0 stands for all schemas.
void CountChange(Datum ours, int /*cache*/, uint32 changed) {
  if (changed == 0 || changed == DatumGetUInt32(ours)) {
    ++g_changes;
  }
}

}  // namespace

Presence LookForExtension() {
  if (g_looked_at != g_changes && IsTransactionState() && OidIsValid(MyDatabaseId)) {
    if (!g_follows) {
      const uint32 ours =
          GetSysCacheHashValue1(NAMESPACENAME, CStringGetDatum("pgquorum_internal"));
      CacheRegisterSyscacheCallback(NAMESPACENAME, CountChange, UInt32GetDatum(ours));
      g_follows = true;
    }
    const uint64 changes = g_changes;
    g_present = IsInstalled();
    g_looked_at = changes;  // after a change meanwhile, the next call looks again
    return g_present ? Presence::kPresent : Presence::kAbsent;
  }
  return KnownPresence();
}

Presence KnownPresence() {
  if (g_looked_at != g_changes) {
    return Presence::kUnknown;
  }
  return g_present ? Presence::kPresent : Presence::kAbsent;
}

}  // namespace pgquorum::pg
