// The executor names a row by a tid, which has no room for a chunk. So the transaction keeps each
// row that it may change, lock or pass to a trigger, and the tid is the position of that copy.
#pragma once

#include "extension/sharding/protocol.h"

namespace pgquorum::sharding {

struct RowVersion {
  int group = 0;             // of a reference table's row; otherwise the key tells
  ItemPointerData tid = {};  // in the chunk
  std::string_view row;
  int lock = kNoRowLock;                 // the LockTupleMode that it was read with
  CommandId read_by = InvalidCommandId;  // if a scan or an upsert has found it
  Oid inserted_into = InvalidOid;        // if it is a new row
  SubTransactionId subtransaction = GetCurrentSubTransactionId();
};

// Of a row that nothing will ask for. PostgreSQL asserts that it has a valid offset.
inline constexpr ItemPointerData kUnkeptRow = {{0xffff, 0xffff}, FirstOffsetNumber};

ItemPointerData KeepRow(const RowVersion& version);
// Its bytes are allocated in the current memory context.
RowVersion KeptRow(const ItemPointerData& tid);

// Positions rise in the order in which rows are kept.
int64 PositionOf(const ItemPointerData& tid);
int64 EndOfKeptRows();
// Advances `position` to the next row. The bytes are in `buffer`.
RowVersion ReadKeptRow(int64& position, StringInfo buffer);

void ForgetRows(bool commits);

}  // namespace pgquorum::sharding
