// Runs a fragment for its chunks. Each chunk runs to its end, so no executor outlives a request or
// meets the rollback of a savepoint.
#pragma once

#include "extension/sharding/codec.h"
#include "extension/sharding/record_file.h"

#include <array>

namespace pgquorum::sharding {

inline constexpr int kMaxInputs = 8;

class ShardCursor {
 public:
  // It lasts until Close() or the transaction's abort.
  static ShardCursor* Make();
  void Close();

  void AddInput(StringInfo in);
  void AddInputRow(StringInfo in);
  void Open(StringInfo in, Snapshot snapshot);
  // Appends a batch. True if more will follow.
  bool Fetch(StringInfo out);
  // Both, for Op::kLookUp.
  void LookUp(StringInfo in, Snapshot snapshot, StringInfo out);
  bool wrote() const { return wrote_; }

 private:
  struct Input {
    TupleTableSlot* slot = nullptr;
    RowCodec codec;
    std::array<Tuplestorestate*, kMaxChunks + 1> stores = {};  // by chunk, after kReferenceChunk
  };
  struct Receiver {
    DestReceiver base;
    ShardCursor* cursor;
    RowCodec codec;
    MemoryContext scratch;
  };

  Tuplestorestate* StoreOf(Input& input, int chunk);
  QueryEnvironment* InputsOf(int chunk);
  void RunChunk(int chunk);
  void Execute(PlannedStmt* statement, QueryEnvironment* inputs);
  static void BeginRows(DestReceiver* receiver, int operation, TupleDesc columns);
  static bool AddRow(TupleTableSlot* row, DestReceiver* receiver);

  MemoryContext context_ = CurrentMemoryContext;
  Snapshot snapshot_ = nullptr;
  CommandId command_ = FirstCommandId;
  int workers_ = 0;
  bool counts_rows_ = false;
  bool wrote_ = false;
  const char* sql_ = nullptr;
  ParamListInfo parameters_ = nullptr;
  List* column_types_ = NIL;
  List* chunks_ = NIL;           // that have not run yet
  List* ordinary_tables_ = NIL;  // the OIDs that kNoChunk may read
  List* inputs_ = NIL;
  RecordFile batches_;
  int64 next_batch_ = 0;
  StringInfo last_batch_ = makeStringInfo();
  uint64 processed_ = 0;
  double scanned_ = 0;
};

// The session's coordinator is a standby, whose map can be old. A missing table then gives 40001.
void ExpectMovedChunks();

// Rows carry the coordinator's command ids, so that its statements see each other's changes as on
// one server. This lets the group's own statements see them too.
void AdvanceCommandPast(CommandId command);

}  // namespace pgquorum::sharding
