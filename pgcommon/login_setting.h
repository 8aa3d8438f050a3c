// Settings that are made while a client logs in.
#pragma once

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

}  // namespace pgquorum::pg
