// Rows that a transaction writes between its schema changes. They go to its branches, so that the
// next statement finds the same rows at every site (docs/design/0033-migrations.md).
//
// The callers have locked the table against writers at all sites, and no change of it is in
// transit. So rows are replaced without conflict detection, and their metadata is dropped.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/heapam.h"
#include "access/table.h"
#include "access/tableam.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
}

#include "bgworkers/replication/metadata/row_images.h"

namespace pgquorum::replication::server {

inline constexpr int kBranchBatchBytes = 512 * 1024;

// The letters of pgquorum_internal.receive_changes(). An old row is its key or, in a table without
// one, all of it.
enum class BranchStep : char {
  kBegin = 'b',
  kDelete = 'd',        // the old row
  kUpdate = 'u',        // the old row, then the new one
  kInsert = 'i',        // the new row
  kReplace = 'r',       // the new row, in the place of one with its key if there is one
  kDeleteOthers = 'x',  // all that were not written since kBegin
  kEnd = 'e',
};

// Calls `visit(leaf)` for the table, or for each of its leaf partitions. The rows of an unlogged
// one stay at their site.
template <typename F>
void ForEachLeaf(Oid table, F visit) {
  ListCell* cell = nullptr;
  foreach (cell, LeavesOf(table, AccessShareLock)) {
    if (get_rel_persistence(lfirst_oid(cell)) == RELPERSISTENCE_PERMANENT) {
      Relation leaf = table_open(lfirst_oid(cell), AccessShareLock);
      visit(leaf);
      table_close(leaf, NoLock);
    }
  }
}

// Calls `step()` until it returns false, and frees what each call allocates.
template <typename F>
void Repeat(F step) {
  MemoryContext memory =
      AllocSetContextCreate(CurrentMemoryContext, "pgquorum branch row", ALLOCSET_DEFAULT_SIZES);
  MemoryContext caller = MemoryContextSwitchTo(memory);
  while (step()) {
    CHECK_FOR_INTERRUPTS();
    MemoryContextReset(memory);
  }
  MemoryContextSwitchTo(caller);
  MemoryContextDelete(memory);
}

// Calls `visit(tuple, buffer)` for each row that `snapshot` shows.
template <typename F>
void ForEachRow(Relation leaf, Snapshot snapshot, F visit) {
  TableScanDesc scan = table_beginscan(leaf, snapshot, 0, nullptr);
  Repeat([&] {
    HeapTuple row = heap_getnext(scan, ForwardScanDirection);
    if (row != nullptr) {
      visit(row, reinterpret_cast<HeapScanDesc>(scan)->rs_cbuf);
    }
    return row != nullptr;
  });
  table_endscan(scan);
}

// Drops the metadata of one row, or of all.
void ForgetKey(Oid table, const bytea* key);
void ForgetAllKeys(Oid table);

// This transaction has truncated or rewritten it.
bool HasNewFile(Relation leaf);
// These two need the buffer's lock.
bool IsFrozenByOwnCopy(Relation leaf, HeapTupleHeader header);
bool IsDeletedByOwnTransaction(HeapTupleHeader header);

// Appends an element to the text of an array, which lacks its braces.
void AppendElement(StringInfo array, const char* text);
void AppendValue(StringInfo array, Relation leaf, HeapTuple row, AttrNumber column);
const char* ArrayLiteral(const StringInfoData& elements);
const char* TableLiteral(Oid table);

}  // namespace pgquorum::replication::server
