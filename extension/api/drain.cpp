// system.drain_node(): a command whose `timeout` is not the limit of its wait, and which may warn.
#include "pgcommon/boundary.h"

extern "C" {
#include "utils/builtins.h"
}

#include "extension/api/worker_call.h"

// Sessions are ended at the timeout, and a switchover may come first.
PGQUORUM_FUNCTION(pgquorum_drain_node) {
  constexpr uint32_t kExtraWaitMs = 90'000;
  char* result =
      TextDatumGetCString(pgquorum::api::CallCommand("drain_node", fcinfo, kExtraWaitMs));
  if (char* line_end = strchr(result, '\n')) {
    *line_end = '\0';
    ereport(WARNING, (errmsg_internal("%s", line_end + 1),
                      errhint("pgquorum cluster status shows which other nodes are missing.")));
  }
  return CStringGetTextDatum(result);
}
