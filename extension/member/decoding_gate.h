#pragma once

struct LogicalDecodingContext;
struct XLogRecordBuffer;

namespace pgquorum::member {

// Before a record is decoded: waits until a quorum has it.
void GateDecoding(LogicalDecodingContext* context, XLogRecordBuffer* record);

}  // namespace pgquorum::member
