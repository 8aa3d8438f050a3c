// Dispatcher of ExecutorCheckPerms_hook, which sees the tables of every query and COPY.
#include "pgcommon/pg.h"

extern "C" {
#include "executor/executor.h"
#include "miscadmin.h"
}

#include "extension/hooks/hooks.h"
#include "pgcommon/compat_executor.h"

namespace pgquorum::hooks {

namespace {

ExecutorCheckPerms_hook_type g_next_check = nullptr;

void CheckAccesses(List* permissions) {
  ListCell* cell = nullptr;
  foreach (cell, permissions) {
    const auto* entry = static_cast<compat::Permission*>(lfirst(cell));
    CallHandlers<&Handlers::check_access>(
        entry->relid, OidIsValid(entry->checkAsUser) ? entry->checkAsUser : GetUserId(),
        entry->requiredPerms);
    // SELECT … FOR UPDATE needs ACL_UPDATE too.
    if ((entry->requiredPerms & (ACL_INSERT | ACL_DELETE)) != 0 || entry->updatedCols != nullptr) {
      CallHandlers<&Handlers::before_table_write>(entry->relid);
    }
  }
}

bool OnCheckPermissions(auto... arguments) {
  pg::Entry(
      [permissions = compat::CheckedPermissions(arguments...)] { CheckAccesses(permissions); });
  return g_next_check == nullptr || g_next_check(arguments...);
}

}  // namespace

void InstallPermissions() {
  if (!BecomesHandled<&Handlers::check_access, &Handlers::before_table_write>()) {
    return;
  }
  g_next_check = ExecutorCheckPerms_hook;
  ExecutorCheckPerms_hook = OnCheckPermissions;
}

}  // namespace pgquorum::hooks
