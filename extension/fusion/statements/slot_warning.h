// Whoever creates a logical slot on a server with fusion storage is told that it skips fusion rows.
#pragma once

struct LogicalDecodingContext;
struct XLogRecordBuffer;

namespace pgquorum::fusion::server {

// After a record has been decoded.
void WarnOfNewSlot(LogicalDecodingContext* context, XLogRecordBuffer* record);

}  // namespace pgquorum::fusion::server
