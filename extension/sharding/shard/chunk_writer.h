// Carries out a coordinator's table operations on one chunk, during one request.
#pragma once

#include "extension/sharding/codec.h"

extern "C" {
#include "access/tableam.h"
}

#include <array>

namespace pgquorum::sharding {

class ChunkWriter {
 public:
  ChunkWriter(EState* executor, int table, int chunk);
  bool Is(int table, int chunk) const { return table == table_ && chunk == chunk_; }

  // `transaction_snapshot` is null at READ COMMITTED.
  void Run(Op op, StringInfo in, StringInfo out, Snapshot transaction_snapshot);
  // Before the executor's triggers run.
  void Flush();

 private:
  TupleTableSlot* Append(std::string_view row);
  void ReadArbiters(StringInfo in);
  // Of new_. Otherwise the conflicting row is in old_.
  bool InsertIfAbsent(Snapshot transaction_snapshot);
  // True if it has locked a conflicting row.
  bool Upsert(StringInfo in, StringInfo out, int lock, Snapshot transaction_snapshot);
  void RunQueued(Op op, StringInfo in, Snapshot transaction_snapshot);
  // Reads the tid, the flags and the row.
  TM_Result ChangeAsTold(StringInfo in, Snapshot transaction_snapshot, TM_FailureData& failure,
                         LockTupleMode& mode);
  // Deletes the row if `row` is null.
  TM_Result Change(ItemPointerData tid, std::string_view row, Snapshot crosscheck,
                   TM_FailureData& failure, LockTupleMode& mode, bool leaves_partition = false);
  void Lock(StringInfo in, StringInfo out);
  void TryLock(Op op, StringInfo in, StringInfo out);
  void Mirror(StringInfo in);
  // Into old_.
  bool FindByPrimaryKey(std::string_view row);
  bool FindImage(std::string_view row);
  // Into old_. The heap's functions trust a tid.
  ItemPointerData FetchVersion(ItemPointerData tid);

  EState* executor_;
  int table_;
  int chunk_;
  Relation relation_;
  ResultRelInfo* target_ = New<ResultRelInfo>();
  RowCodec codec_;
  TupleTableSlot* old_;
  TupleTableSlot* new_;
  CommandId command_ = FirstCommandId;
  std::array<TupleTableSlot*, 64> appended_ = {};
  Size appended_count_ = 0;
};

}  // namespace pgquorum::sharding
