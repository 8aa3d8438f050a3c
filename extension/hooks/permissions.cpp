// Dispatcher of ExecutorCheckPerms_hook, which sees the tables of every query and COPY: writes that
// would bypass the capture trigger, then the hook that was there before.
#include "pgcommon/pg.h"

extern "C" {
#include "executor/executor.h"
}

#include "extension/hooks/capture_trigger.h"
#include "extension/hooks/hooks.h"

namespace pgquorum::hooks {

namespace {

ExecutorCheckPerms_hook_type g_next_check = nullptr;

bool OnCheckPermissions(List* tables, bool raise) {
  ListCell* cell = nullptr;
  foreach (cell, tables) {
    const auto* entry = lfirst_node(RangeTblEntry, cell);
    // SELECT … FOR UPDATE needs ACL_UPDATE too.
    if ((entry->requiredPerms & (ACL_INSERT | ACL_DELETE)) != 0 || entry->updatedCols != nullptr) {
      capture_trigger::RefuseBypass(entry->relid);
    }
  }
  return g_next_check == nullptr || g_next_check(tables, raise);
}

}  // namespace

void InstallPermissions() {
  g_next_check = ExecutorCheckPerms_hook;
  ExecutorCheckPerms_hook = OnCheckPermissions;
}

}  // namespace pgquorum::hooks
