// The C function behind system.lost_transactions.
#include "pgcommon/pg.h"

extern "C" {
#include "utils/builtins.h"
}

#include "extension/boot/abandoned_wal.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"

PGQUORUM_FUNCTION(pgquorum_abandoned_commits) {
  using namespace pgquorum;
  const char* directory = text_to_cstring(PG_GETARG_TEXT_PP(0));
  return pg::Boundary([directory]() -> Result<Datum> {
    const Result<std::string> list = boot::ReadAbandonedCommits(directory);
    if (!list.ok()) {
      return list.status();
    }
    Datum lines = 0;
    const Status copied = pg::Try([&] { lines = CStringGetTextDatum(list.value().c_str()); });
    return copied.ok() ? Result<Datum>(lines) : copied;
  });
}
