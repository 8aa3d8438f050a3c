// The settings of a primary's session, for a standby that runs a range of its query.
#pragma once

#include "extension/sharding/protocol.h"

namespace pgquorum::sharding {

// All of them, but for those that are known to belong to the connection or the helping server.
void WritePrimarySettings(StringInfo out);
// As the query's role, until the caller's GUC nest level ends. Raises for one that this server
// cannot take.
void ApplyPrimarySettings(StringInfo in);

}  // namespace pgquorum::sharding
