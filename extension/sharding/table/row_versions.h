// The executor names a row by a tid, which has no room for a chunk. So the transaction keeps each
// row that it may change, lock or pass to a trigger, and the tid is the position of that copy.
#pragma once

#include "extension/sharding/protocol.h"

namespace pgquorum::sharding {

// Which transaction has written a row version.
enum class RowOrigin { kUnknown, kOwn, kOther };

// In place of a lock mode: the statement that has read the row has also changed it.
inline constexpr int kChangedByStatement = kNoRowLock - 1;
// Likewise: FOR UPDATE at all copies of a reference table. A mode holds only at the row's group.
inline constexpr int kLockedAtAllCopies = LockTupleExclusive + 1;
inline constexpr int64 kNoKeptRow = -1;

struct RowVersion {
  int group = 0;             // of a reference table's row; otherwise the key tells
  ItemPointerData tid = {};  // in the chunk
  std::string_view row;
  int lock = kNoRowLock;                 // the LockTupleMode that it was read with
  CommandId read_by = InvalidCommandId;  // if a scan or an upsert has found it
  RowOrigin origin = RowOrigin::kUnknown;
  // If it is the result of a write.
  Oid written_to = InvalidOid;
  CommandId written_by = InvalidCommandId;
  int64 replaces = kNoKeptRow;  // a position
  SubTransactionId subtransaction = GetCurrentSubTransactionId();

  bool is_deletion() const { return row.data() == nullptr; }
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
