// The row that a NOT NULL error shows. A group can print neither the user's types nor with the
// session's settings, so its error carries the row, and the coordinator prints it.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

// Such an error leaves this field empty, and no log has it.
inline constexpr int kFailingRowField = PG_DIAG_DATATYPE_NAME;

// At a group: the error context callback of a running QueryDesc.
void AttachFailingRow(void* query);
// At the coordinator. `attached` may be null. Returns null if the row cannot be shown.
const char* WithFailingRow(const char* detail, Oid table, const char* attached);

}  // namespace pgquorum::sharding
