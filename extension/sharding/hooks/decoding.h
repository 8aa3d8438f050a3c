// The coordinator's WAL has no rows of distributed tables, so its readers are warned.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::sharding {

// Looks at the first record of each decoding, and warns once in a session.
void WarnOfDistributedRows(LogicalDecodingContext* context, XLogRecordBuffer* record);

}  // namespace pgquorum::sharding
