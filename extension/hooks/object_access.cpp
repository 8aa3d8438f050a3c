// Dispatchers of object_access_hook, needs_fmgr_hook and fmgr_hook.
#include "extension/hooks/catalog_guard.h"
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
  if (access == OAT_NAMESPACE_SEARCH) {
    catalog_guard::CheckSchemaLookup(object);
  }
  Notify<&Handlers::access_object>(access, catalog, object, part);
}

bool NeedsHook(Oid function) {
  return (g_next_needs != nullptr && g_next_needs(function)) ||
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

void InstallObjectAccess() {
  if (IsHandled<&Handlers::access_object>()) {
    g_next = object_access_hook;
    object_access_hook = OnAccess;
  }
  if (IsHandled<&Handlers::watches_function>()) {
    g_next_needs = needs_fmgr_hook;
    needs_fmgr_hook = NeedsHook;
    g_next_call = fmgr_hook;
    fmgr_hook = OnCall;
  }
}

}  // namespace pgquorum::hooks
