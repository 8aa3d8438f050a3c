#include "extension/replication/own_setval.h"

extern "C" {
#include "utils/builtins.h"
#include "utils/fmgroids.h"
}

#include <array>

#include "pgcommon/internal_function.h"
#include "pgcommon/ask.h"

namespace pgquorum::hooks::own_setval {

namespace {

constexpr std::array<Replacement, 2> kSetval = {
    {{F_SETVAL_REGCLASS_INT8, "setval"}, {F_SETVAL_REGCLASS_INT8_BOOL, "setval"}}};

}  // namespace

void ReplaceCalls(Query* query) {
  CallInternalFunctions(query, kSetval);
}

}  // namespace pgquorum::hooks::own_setval

// PostgreSQL's function checks the caller's privileges on the sequence.
PGQUORUM_FUNCTION(pgquorum_setval) {
  const char* rounded = pgquorum::pg::AskAsSuperuser(
      psprintf("SELECT pgquorum_internal.rounded_for_setval('%u', '" INT64_FORMAT "')",
               PG_GETARG_OID(0), PG_GETARG_INT64(1)));
  return DirectFunctionCall3(setval3_oid, PG_GETARG_DATUM(0), Int64GetDatum(pg_strtoint64(rounded)),
                             BoolGetDatum(PG_NARGS() < 3 || PG_GETARG_BOOL(2)));
}
