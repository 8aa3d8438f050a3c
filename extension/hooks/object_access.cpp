// Dispatchers of object_access_hook, needs_fmgr_hook and fmgr_hook.
#include "extension/hooks/builtin_table.h"
#include "extension/hooks/hooks.h"

namespace pgquorum::hooks {

namespace {

object_access_hook_type g_next = nullptr;
needs_fmgr_hook_type g_next_needs = nullptr;
fmgr_hook_type g_next_call = nullptr;

void OnAccess(ObjectAccessType access, Oid catalog, Oid object, int part, void* argument) {
  if (g_next != nullptr) {
    g_next(access, catalog, object, part, argument);
  }
  Notify<&Handlers::access_object>(access, catalog, object, part);
}

// Compiled expressions would call a replaced built-in function by its symbol, past the wrappers.
bool NeedsHook(Oid function) {
  return (g_next_needs != nullptr && g_next_needs(function)) || IsReplacedBuiltin(function) ||
         Any<&Handlers::watches_function>(function);
}

void OnCall(FmgrHookEventType event, FmgrInfo* function, Datum* state) {
  if (g_next_call != nullptr) {
    g_next_call(event, function, state);
  }
  if (event == FHET_START) {
    Notify<&Handlers::before_function>(function);
  }
}

}  // namespace

void InstallFunctionLookup() {
  static bool installed = false;
  if (!std::exchange(installed, true)) {
    g_next_needs = std::exchange(needs_fmgr_hook, NeedsHook);
  }
}

void InstallObjectAccess() {
  if (BecomesHandled<&Handlers::access_object>()) {
    g_next = std::exchange(object_access_hook, OnAccess);
  }
  if (IsHandled<&Handlers::watches_function>()) {
    InstallFunctionLookup();
  }
  if (BecomesHandled<&Handlers::before_function>()) {
    g_next_call = std::exchange(fmgr_hook, OnCall);
  }
}

}  // namespace pgquorum::hooks
