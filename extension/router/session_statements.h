// SQL sees the statements that its client has prepared through the protocol, and no other client's.
// Only the router knows their names.
#pragma once

#include "pgcommon/pg.h"

namespace pgquorum::router::server {

bool ClientHasStatement(const char* name);

// For EXECUTE: prepares it here as PREPARE would.
void AdoptStatement(const char* name);

void WrapStatementList();

}  // namespace pgquorum::router::server
