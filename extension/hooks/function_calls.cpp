#include "extension/hooks/function_calls.h"

#include "pgcommon/pg.h"

extern "C" {
#include "utils/syscache.h"
}

#include "extension/fusion/instance/advisory_locks.h"
#include "extension/fusion/standby/standby_plans.h"
#include "extension/fusion/statements/relation_files.h"
#include "extension/fusion/statements/relation_sizes.h"

namespace pgquorum::hooks {
namespace {

needs_fmgr_hook_type g_next_needs = nullptr;
fmgr_hook_type g_next_call = nullptr;
PGFunction g_reader = nullptr;  // from OnCall() to the call that follows it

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
         fusion::server::MustNotBeInlined(function) ||
         fusion::server::MayTakeAdvisoryLock(function);
}

bool NeedsHook(Oid function) {
  return (g_next_needs != nullptr && g_next_needs(function)) || FunctionIs(function, IsHooked);
}

Datum CallReader(FunctionCallInfo fcinfo) {
  fcinfo->flinfo->fn_addr = g_reader;
  relation_files::RefuseFusionArgument(fcinfo);
  return FunctionCallInvoke(fcinfo);
}

// The hook is not given the arguments, so it diverts the call to a function that is.
void OnCall(FmgrHookEventType event, FmgrInfo* function, Datum* state) {
  if (g_next_call != nullptr) {
    g_next_call(event, function, state);
  }
  if (event == FHET_START && FunctionIs(function->fn_oid, relation_files::IsReader)) {
    g_reader = function->fn_addr;
    function->fn_addr = CallReader;
  }
}

}  // namespace

void InstallFunctionCalls() {
  g_next_needs = needs_fmgr_hook;
  needs_fmgr_hook = NeedsHook;
  g_next_call = fmgr_hook;
  fmgr_hook = OnCall;
}

}  // namespace pgquorum::hooks
