// The requests of a coordinator: the argument of pgquorum_internal.shard_call(). A request is
// kRequestVersion, lock_timeout and any number of operations; the reply joins their answers.
#pragma once

#include "extension/sharding/nodes.h"

extern "C" {
#include "libpq/pqformat.h"
}

#include <string_view>

namespace pgquorum::sharding {

inline constexpr int kRequestVersion = 1;
inline constexpr int kBatchBytes =
    256 * 1024;  // of rows in a request or reply, but for the last row
inline constexpr int kLookupBytes = 4 * kBatchBytes;  // likewise, for kLookUp
inline constexpr int kMaxChunks = 256;
inline constexpr int kReferenceChunk = -1;  // the copy that every group has
inline constexpr int kNoChunk = -2;         // ordinary tables

// Snapshots and cursors have numbers from one counter of the coordinator's session.
inline constexpr int kNewSnapshot = 0;  // taken for one cursor
inline constexpr int kTransactionSnapshot = -1;

// What a group can do. It tells each connection in a ParameterStatus message: with the greeting,
// and with the first answer after ALTER EXTENSION UPDATE.
enum class GroupLevel {
  kBase = 0,        // release 0.2.0, which says nothing
  kOperations = 1,  // the library of 0.3.0: operations from 32 on
  kObjects = 2,     // also its SQL objects
};
inline constexpr char kLevelParameter[] = "pgquorum.shard_level";

enum class Op {
  kRelease = 1,   // snapshot or cursor
  kSnapshot = 2,  // snapshot
  kInput = 4,     // cursor, input, column types
  kOpen = 5,      // cursor, snapshot, fragment, chunks -> batch
  kFetch = 6,     // cursor -> batch
  kSql = 7,       // writes, text -> first value, command id
  kInputRow = 8,  // cursor, input, chunk, row
  // Release 0.2.0 has it as 3, without settings. Either refuses the other's, and the primary then
  // does the range itself.
  kImport = 9,  // role, timeline, WAL position, the primary's snapshot, the session's settings
  kAdmit = 64,  // timeout, both halves of a catalog version; begins each request of a standby
  // These begin with table, chunk and command id.
  kAppend = 16,   // row
  kInsert = 17,   // row -> tid
  kUpsert = 18,   // row, arbiters -> tid, the conflicting row or null
  kChange = 19,   // tid, flags, new row or null -> outcome, lock mode, tid
  kLock = 20,     // tid, mode, wait policy, flags -> outcome, tid, row
  kMirror = 21,   // old row, new row or null
  kInspect = 22,  // tid -> is live, is the transaction's own
  // Likewise, from GroupLevel::kOperations on.
  kQueuedInsert = 48,   // number (shard/numbered_rows.h), row
  kQueuedChange = 49,   // number, tid of a locked row, flags, new row or null
  kUpsertAndLock = 50,  // lock mode or kNoRowLock, then as kUpsert -> the same, is locked, is own
  // It does not wait. The outcome is TM_BeingModified if it depends on one that has failed.
  kTryLock = 51,      // tid, mode, depends on the one before -> outcome, command id, is own
  kTryLockCopy = 52,  // the same, with a reference table's row in place of the tid
  // From GroupLevel::kOperations on. The cursor ends at once.
  kLookUp = 53,  // as kOpen -> its first batch, or null if the reply is full
  // Snapshots, from GroupLevel::kOperations on.
  kAwaitBranches = 32,   // timeout, chunks
  kWatchCommits = 33,    // how long to close the barrier, or 0; kSnapshot follows
  kValidate = 34,        // snapshot -> whether nothing has committed since; opens the barrier
  kExportSnapshot = 35,  // snapshot -> its name
  kKeepImported = 36,    // snapshot, which is that of SET TRANSACTION SNAPSHOT
};

// The flags of kChange and kQueuedChange.
inline constexpr int kCrosscheck = 1;
inline constexpr int kLeavesPartition = 2;  // from GroupLevel::kOperations on

inline constexpr int kNoRowLock = -1;  // below each LockTupleMode

inline bool IsChunkOperation(Op op) {
  return (op >= Op::kAppend && op <= Op::kInspect) ||
         (op >= Op::kQueuedInsert && op <= Op::kTryLockCopy);
}

// A group's refusal of kAdmit. No client sees it.
inline constexpr int kOutdatedStandby = ERRCODE_SQLSERVER_REJECTED_ESTABLISHMENT_OF_SQLCONNECTION;

template <typename... Numbers>
void Put(StringInfo out, Numbers... numbers) {
  (pq_sendint32(out, static_cast<uint32>(numbers)), ...);
}
template <typename Number = int>
Number Get(StringInfo in) {
  uint32 number = 0;
  if (in->len - in->cursor < 4) {
    pq_getmsgint(in, 4);  // raises
  }
  memcpy(&number, in->data + std::exchange(in->cursor, in->cursor + 4), 4);
  return static_cast<Number>(pg_ntoh32(number));
}
// From `least` to `most`, or 08P01.
inline int GetBetween(StringInfo in, int least, int most) {
  const int number = Get(in);
  if (number < least || number > most) {
    ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION),
                    errmsg("invalid message between coordinator and shard group")));
  }
  return number;
}

// A view without data stands for null.
inline void PutBytes(StringInfo out, std::string_view bytes) {
  Put(out, bytes.data() == nullptr ? -1 : static_cast<int>(bytes.size()));
  if (!bytes.empty()) {
    appendBinaryStringInfo(out, bytes.data(), static_cast<int>(bytes.size()));
  }
}
inline std::string_view GetBytes(StringInfo in) {
  const int size = Get(in);
  return size == -1 ? std::string_view()
                    : std::string_view(pq_getmsgbytes(in, size), static_cast<Size>(size));
}
inline std::string_view BytesOf(const StringInfoData& buffer) {
  return {buffer.data, static_cast<Size>(buffer.len)};
}
inline StringInfoData Reader(std::string_view bytes) {
  return {const_cast<char*>(bytes.data()), static_cast<int>(bytes.size()), 0, 0};
}

inline void PutTid(StringInfo out, const ItemPointerData& tid) {
  Put(out, ItemPointerGetBlockNumberNoCheck(&tid), tid.ip_posid);
}
inline ItemPointerData GetTid(StringInfo in) {
  const auto block = Get<BlockNumber>(in);
  return {{static_cast<uint16>(block >> 16), static_cast<uint16>(block)}, Get<OffsetNumber>(in)};
}

// The names at a group; sql/sharding has their twins.
inline char* ChunkSchema(int chunk) {
  return chunk == kReferenceChunk ? pstrdup("pgquorum_reference")
                                  : psprintf("pgquorum_chunk_%d", chunk);
}
inline char* ChunkName(int table, bool reference) {
  return psprintf("%c%d", reference ? 'r' : 't', table);
}
inline char* InputName(int input) {
  return psprintf("input%d", input);
}
inline char* InputColumn(int number) {
  return psprintf("a%d", number);
}

}  // namespace pgquorum::sharding
