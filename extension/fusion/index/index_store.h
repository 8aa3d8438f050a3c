// An open GIN, hash, GiST or BRIN index, as builds, insertions, vacuum and the check use it.
#pragma once

#include "cachefusion/index/gist_tree.h"

#include "extension/fusion/index/index_am.h"

extern "C" {
#include "miscadmin.h"
#include "utils/memutils.h"
}

#include "pgcommon/guard.h"

namespace pgquorum::fusion::server {

struct IndexedRow {
  Datum* values;
  bool* nulls;
  ItemPointer tid;
};

// Owned by a memory context. Functions that return a Result belong inside a boundary; the others
// raise, and leave garbage in the current context.
class IndexStore {
 public:
  virtual ~IndexStore() = default;

  // Rows come in the order of their addresses. BeginBuild's context lasts until the end.
  virtual void BeginBuild() = 0;
  virtual void AddToBuild(const IndexedRow& row) = 0;
  virtual void FinishBuild() {}
  // `new_keys`: serializable readers of the index have not met the row under these keys.
  virtual void Insert(const IndexedRow& row, bool new_keys) = 0;
  virtual Result<IndexVacuum> RemoveRows(const DeadRows& dead) = 0;
  // Visits the entries that name a row.
  virtual Result<IndexReport> Check(const EntryVisitor& visit) = 0;
  // After Check. `visited`: one of those entries named the row.
  virtual bool Covers(const IndexedRow& row, bool visited) = 0;
};

// In the current memory context; null for a B-tree.
IndexStore* OpenStore(Relation index);
IndexStore* OpenBrin(Relation index);  // brin_index.cpp

// The routine of a built-in method's handler, with everything replaced that touches pages. The
// caller adds the scans.
IndexAmRoutine* MakeStoreRoutine(Oid handler);

// Calls an operator class from inside a boundary, also under latches.
template <typename F>
Status CallOperatorClass(Engine& engine, F body) {
  const uint32 held_back = InterruptHoldoffCount;  // an error resets it
  engine.comparing = true;
  Status status = pg::Try(body);
  engine.comparing = false;
  InterruptHoldoffCount = held_back;
  return status;
}

// Runs `body` in `context`, and empties that.
template <typename F>
void WithScratch(MemoryContext context, F body) {
  MemoryContext before = MemoryContextSwitchTo(context);
  body();
  MemoryContextSwitchTo(before);
  MemoryContextReset(context);
}

// A child of the current context.
MemoryContext NewIndexContext();
// For amrescan.
void TakeScanKeys(IndexScanDesc scan, const ScanKeyData* keys);

}  // namespace pgquorum::fusion::server
