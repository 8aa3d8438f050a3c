// The server's side of router/budget.h.
#pragma once

#include "router/control.h"

namespace pgquorum::router::server {

// In a control session.
Allowance AllowanceOfOwnRouter();

// With this backend, routers have more than their allowances can explain.
bool RoutersOverrunServer();

// Before this backend becomes a pinned one, or a listener. Raises if too many are.
void AdmitLastingUse();

// Makes routers close their idle backends.
void NoteRefusedLogin();

}  // namespace pgquorum::router::server
