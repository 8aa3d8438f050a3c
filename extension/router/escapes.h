// Finds, before they happen, the effects that a commit record does not decide, and the work that
// must not be replayed (docs/connect/commit-outcomes.md). Only while MarksCommits().
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::router::server::escapes {

void CheckQuery(const PlannedStmt* plan);
void CheckUtility(Node* statement);
void CheckTableWrite(Oid table);
// When an expression that calls it is initialized.
void CheckBuiltinFunction(Oid function);
// Each call of such a function, also as a trigger, goes to CheckCall().
bool MayEscape(Oid function);
void CheckCall(const FmgrInfo* function);

}  // namespace pgquorum::router::server::escapes
