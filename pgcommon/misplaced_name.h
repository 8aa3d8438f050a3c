// A setting's name under a wrong prefix. As a custom parameter it would set nothing, and SHOW would
// give its value.
#pragma once

#include "cluster/failover/setting_names.h"
#include "pgcommon/pg.h"

extern "C" {
#include "utils/formatting.h"
}

namespace pgquorum::pg {

// For a name that no library defines. Raises 42704.
inline void RefuseMisplacedName(const char* name) {
  if (const auto* meant = failover::FindInSection(asc_tolower(name, strlen(name)))) {
    ereport(ERROR,
            (errcode(ERRCODE_UNDEFINED_OBJECT),
             errmsg("unrecognized configuration parameter \"%s\"", name),
             errhint("Perhaps you meant \"%s\", which ALTER SYSTEM sets.", meant->name.data())));
  }
}

}  // namespace pgquorum::pg
