#include "extension/replication/own_setval.h"

extern "C" {
#include "access/xact.h"
#include "catalog/objectaccess.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
}

#include <array>

#include "pgcommon/internal_function.h"
#include "pgcommon/ask.h"
#include "pgcommon/sequence_state.h"

namespace pgquorum::replication::server::own_setval {

namespace {

constexpr std::array<pg::Replacement, 2> kSetval = {
    {{F_SETVAL_REGCLASS_INT8, "setval"}, {F_SETVAL_REGCLASS_INT8_BOOL, "setval"}}};

// Locks it as setval() does, so that the answer and the sequence's layout last.
bool MovesSpreadSequence(Oid sequence) {
  if (XactReadOnly || IsInParallelMode()) {
    return false;
  }
  LockRelationOid(sequence, RowExclusiveLock);
  return pg::MayBeSpread(sequence) &&
         pg_class_aclcheck(sequence, GetUserId(), ACL_UPDATE) == ACLCHECK_OK;
}

}  // namespace

void ReplaceCalls(Query* query) {
  pg::CallInternalFunctions(query, kSetval);
}

}  // namespace pgquorum::replication::server::own_setval

// PostgreSQL's function reports a missing privilege or a value out of bounds.
PGQUORUM_FUNCTION(pgquorum_setval) {
  using namespace pgquorum;
  const Oid sequence = PG_GETARG_OID(0);
  const int64 value = PG_GETARG_INT64(1);
  const bool called = PG_NARGS() < 3 || PG_GETARG_BOOL(2);
  InvokeFunctionExecuteHook(F_SETVAL_REGCLASS_INT8);  // a router must learn of the new currval()
  if (!replication::server::own_setval::MovesSpreadSequence(sequence)) {
    return OidFunctionCall3(F_SETVAL_REGCLASS_INT8_BOOL, ObjectIdGetDatum(sequence),
                            Int64GetDatum(value), BoolGetDatum(called));
  }
  const bool tells_sites = OidIsValid(pg::FindInternalFunction("after_setval", 4));
  const char* arguments = psprintf("'%u', '" INT64_FORMAT "'", sequence, value);
  const char* rounded =
      pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.%s(%s)",
                                  tells_sites ? "before_setval" : "rounded_for_setval", arguments));
  const Datum result =
      OidFunctionCall3(F_SETVAL_REGCLASS_INT8_BOOL, ObjectIdGetDatum(sequence),
                       Int64GetDatum(pg_strtoint64(rounded)), BoolGetDatum(called));
  if (tells_sites) {
    pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.after_setval(%s, '%s', %s)", arguments,
                                rounded, called ? "true" : "false"));
  }
  return result;
}
