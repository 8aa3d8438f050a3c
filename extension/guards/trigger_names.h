// The triggers that multi-master gives a replicated table, in any database.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "tcop/utility.h"
}

#include <string_view>

namespace pgquorum::guards {

// By the name of the trigger, which may be null.
inline bool IsOwnTrigger(const char* trigger) {
  return trigger != nullptr && std::string_view(trigger).starts_with("zz_pgquorum_");
}

// True for a dump's statement about one of these triggers, if its table is not replicated here. The
// statement is then skipped, because a restore must not change which tables are replicated.
bool IsDumpOfForeignTrigger(Node* statement, ProcessUtilityContext context);

}  // namespace pgquorum::guards
