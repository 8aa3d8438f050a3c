// SQL area "version".
#include "pgcommon/pg.h"

extern "C" {
#include "utils/builtins.h"
}

#include "pgcommon/version.h"

PGQUORUM_FUNCTION(pgquorum_version) {
  (void)fcinfo;
  PG_RETURN_TEXT_P(cstring_to_text(pgquorum::kVersion));
}
