// What a transaction that a standby coordinates may do (docs/design/0062). The rest needs the
// primary: a router takes it there, and a direct client gets an error.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::sharding {

void SetStandbyHandlers(hooks::Handlers& handlers);
bool CoordinatesOnStandby();

// 0A000, "cannot ACTION on a standby".
[[noreturn]] void RaiseOutOfScope(const char* action);
// Before the transaction uses a group. Raises.
void EnterStandbyScope();
void CheckStandbyCopy(const Node* statement);
// Before nextval(). Raises.
void CheckStandbyDraw();
// Of a transaction that has written at a group. Raises.
void CheckStandbyCommit();

// When the module is attached to a session that has already run statements.
void AssumeOrdinaryTablesUsed();
void NoteHeldAdvisoryLocks();

// None raises.
void NoteAdvisoryLock(Oid function);  // for any function that is about to run
void NoteAbortedSubtransaction();
void LeaveStandbyScope();

}  // namespace pgquorum::sharding
