#include "extension/replication/ddl/equal_rows.h"

#include <algorithm>
#include <utility>

#include "extension/replication/ddl/branch_rows.h"

extern "C" {
#include "common/hashfn.h"
#include "storage/bufmgr.h"
#include "utils/datum.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/metadata/key_values.h"
#include "bgworkers/replication/metadata/table_rules.h"

namespace pgquorum::replication::server {

namespace {

struct HashedRow {
  uint32 hash;
  ItemPointerData place;
  bool taken;
};

// The rows of one leaf at some moment, by hash, the taken ones first. Only a hint: each is fetched
// and compared, and a miss reads the table again.
struct HashedRows {
  Oid leaf;
  HashedRow* rows;  // in TopMemoryContext
  Size count;
  Size capacity;
};
HashedRows g_hashed;

// A row that is updated again and again needs a scan each time. Beyond both limits, sending the
// whole table is cheaper.
constexpr int kMaxScans = 16;
constexpr int64_t kMaxScannedBlocks = 10'000;
int g_scans = 0;
int64_t g_scanned_blocks = 0;

void FreeHashedRows() {
  if (g_hashed.rows != nullptr) {
    pfree(g_hashed.rows);
  }
  g_hashed = {};
}

uint32 HashOfRow(TupleTableSlot* row) {
  slot_getallattrs(row);
  uint32 hash = 0;
  for (int i = 0; i < row->tts_tupleDescriptor->natts; ++i) {
    Form_pg_attribute column = TupleDescAttr(row->tts_tupleDescriptor, i);
    if (Travels(column) && !row->tts_isnull[i]) {
      hash = hash_combine(hash, datum_image_hash(AsStored(column, row->tts_values[i]),
                                                 column->attbyval, column->attlen));
    }
  }
  return hash;
}

bool HaveEqualValues(TupleTableSlot* one, TupleTableSlot* other) {
  slot_getallattrs(one);
  slot_getallattrs(other);
  for (int i = 0; i < one->tts_tupleDescriptor->natts; ++i) {
    if (Travels(TupleDescAttr(one->tts_tupleDescriptor, i)) &&
        !SameValue(one, other, static_cast<Size>(i))) {
      return false;
    }
  }
  return true;
}

void HashRows(Relation leaf, TupleTableSlot* slot) {
  constexpr Size kFirstCapacity = 1024;
  FreeHashedRows();
  g_hashed.rows = static_cast<HashedRow*>(
      MemoryContextAlloc(TopMemoryContext, kFirstCapacity * sizeof(HashedRow)));
  g_hashed.capacity = kFirstCapacity;
  ForEachRow(leaf, GetActiveSnapshot(), [&](HeapTuple row, Buffer buffer) {
    if (g_hashed.count == g_hashed.capacity) {
      g_hashed.rows = static_cast<HashedRow*>(
          repalloc_huge(g_hashed.rows, 2 * g_hashed.capacity * sizeof(HashedRow)));
      g_hashed.capacity *= 2;
    }
    g_hashed.rows[g_hashed.count++] = {HashOfRow(ExecStoreBufferHeapTuple(row, slot, buffer)),
                                       row->t_self, false};
    ExecClearTuple(slot);
  });
  std::sort(g_hashed.rows, g_hashed.rows + g_hashed.count,
            [](const HashedRow& one, const HashedRow& other) { return one.hash < other.hash; });
  g_hashed.leaf = RelationGetRelid(leaf);
}

bool TakeHashedRow(Relation leaf, TupleTableSlot* wanted, TupleTableSlot* found) {
  const uint32 hash = HashOfRow(wanted);
  HashedRow* end = g_hashed.rows + g_hashed.count;
  HashedRow* first = std::partition_point(g_hashed.rows, end, [&](const HashedRow& row) {
    return row.hash < hash || (row.hash == hash && row.taken);
  });
  for (HashedRow* row = first; row != end && row->hash == hash; ++row) {
    if (table_tuple_fetch_row_version(leaf, &row->place, GetActiveSnapshot(), found) &&
        HaveEqualValues(wanted, found)) {
      row->taken = true;
      std::swap(*row, *first);
      return true;
    }
  }
  return false;
}

}  // namespace

bool FindEqualRow(Relation leaf, TupleTableSlot* wanted, TupleTableSlot* found) {
  if (g_hashed.leaf == RelationGetRelid(leaf) && TakeHashedRow(leaf, wanted, found)) {
    return true;
  }
  g_scanned_blocks += RelationGetNumberOfBlocks(leaf);
  if (++g_scans > kMaxScans && g_scanned_blocks > kMaxScannedBlocks) {
    return false;
  }
  HashRows(leaf, found);
  return TakeHashedRow(leaf, wanted, found);
}

void ForgetEqualRows() {
  FreeHashedRows();
  g_scans = 0;
  g_scanned_blocks = 0;
}

}  // namespace pgquorum::replication::server
