#include "extension/fusion/statements/function_calls.h"

#include "pgcommon/pg.h"

extern "C" {
#include "utils/syscache.h"
}

#include "extension/fusion/instance/advisory_locks.h"
#include "extension/fusion/statements/relation_files.h"
#include "extension/fusion/statements/relation_sizes.h"

namespace pgquorum::fusion::server {
namespace {

PGFunction g_reader = nullptr;  // from DivertFileReader() to the call that follows it

bool FunctionIs(Oid function, bool (*predicate)(HeapTuple)) {
  HeapTuple row = SearchSysCache1(PROCOID, ObjectIdGetDatum(function));
  if (!HeapTupleIsValid(row)) {
    return false;
  }
  const bool result = predicate(row);
  ReleaseSysCache(row);
  return result;
}

bool IsHooked(HeapTuple function) {
  return relation_files::IsReader(function) || relation_sizes::MayCall(function) ||
         MayTakeAdvisoryLock(function);
}

Datum CallReader(FunctionCallInfo fcinfo) {
  fcinfo->flinfo->fn_addr = g_reader;
  relation_files::RefuseFusionArgument(fcinfo);
  return FunctionCallInvoke(fcinfo);
}

}  // namespace

bool WatchesFunction(Oid function) {
  return FunctionIs(function, IsHooked);
}

// The hook is not given the arguments, so this diverts the call to a function that is.
void DivertFileReader(FmgrInfo* function) {
  if (FunctionIs(function->fn_oid, relation_files::IsReader)) {
    g_reader = function->fn_addr;
    function->fn_addr = CallReader;
  }
}

}  // namespace pgquorum::fusion::server
