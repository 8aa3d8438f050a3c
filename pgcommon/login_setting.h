// Settings that are made while a client logs in, or a worker starts.
#pragma once

#include "base/pinned_settings.h"
#include "pgcommon/pg.h"

extern "C" {
#include "catalog/pg_authid.h"
#include "utils/guc.h"
}

namespace pgquorum::pg {

// As if the client had sent it. SetConfigOption() would ask for the user, who is not set yet.
inline void SetAtLogin(const char* name, const char* value, GucContext context = PGC_USERSET) {
  (void)set_config_option_ext(name, value, context, PGC_S_CLIENT, BOOTSTRAP_SUPERUSERID,
                              GUC_ACTION_SET, true, 0, false);
}

// target_session_attrs finds the primary by this setting. It must say whether the server takes
// writes, whatever default the role or the database has.
inline void IgnoreReadOnlyDefault() {
  constexpr const char* kName = "default_transaction_read_only";
  SetAtLogin(kName, GetConfigOption(kName, false, false));
}

// For a worker of multi-master or of distributed tables.
inline void PinWorkerSettings() {
  for (const auto& [groups, name, value] : pinned::kSettings) {
    if ((groups & pinned::kBetweenClusters) != 0) {
      SetConfigOption(name, value, PGC_SUSET, PGC_S_OVERRIDE);
    }
  }
}

}  // namespace pgquorum::pg
