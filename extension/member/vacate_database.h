// PostgreSQL copies, renames or moves a database only while nobody else is connected to it. The
// workers of a site or coordinator give way, as autovacuum does, and come back by themselves.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/nodes.h"
}

namespace pgquorum::member {

// Before any utility statement. Raises 55006 for a rename that would cost a site its workers.
void VacateDatabase(Node* statement);

}  // namespace pgquorum::member
