// Storage parameters that have no effect on fusion tables. They draw a warning and no error,
// because dumps contain them.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/nodes.h"
}

namespace pgquorum::fusion::server {

// After a utility statement: one warning for each that it has given to a fusion table.
void WarnOfIgnoredParameters(Node* statement);

}  // namespace pgquorum::fusion::server
