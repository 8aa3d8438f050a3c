// Building an index: the table's rows are sorted by key and address, then pages are filled.
#include "cachefusion/index/index_builder.h"

#include "extension/fusion/index/index_am.h"
#include "extension/fusion/engine/segments.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/genam.h"
#include "access/nbtree.h"
#include "access/tableam.h"
#include "catalog/pg_am_d.h"
#include "commands/progress.h"
#include "miscadmin.h"
#include "utils/backend_progress.h"
#include "utils/memutils.h"
#include "utils/tuplesort.h"
}

#include "extension/fusion/engine/owned.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"

namespace pgquorum::fusion::server {
namespace {

struct Builder {
  Builder(Engine& engine, Relation index)
      : order(engine, index), pages(engine.storage, SegmentOf(index), order, FillFactorOf(index)) {}
  ServerKeyOrder order;
  IndexBuilder pages;
};

// Index tuples, in the order of key and address. The lowest bit of a slot says: the row is alive.
struct Sorting {
  Relation index;
  Tuplesortstate* sort;
  double put;
  double entries;  // taken out and in the index
};

// For pg_stat_progress_create_index.
void Report(int phase) {
  pgstat_progress_update_param(PROGRESS_CREATEIDX_SUBPHASE, phase);
}

// PostgreSQL sorts for a btree only.
void BeginSort(Sorting& sorting, Relation table) {
  Oid& method = sorting.index->rd_rel->relam;
  const Oid own = std::exchange(method, BTREE_AM_OID);
  pg::Finally(
      [&] {
        sorting.sort = tuplesort_begin_index_btree(table, sorting.index, false, false,
                                                   maintenance_work_mem, nullptr, TUPLESORT_NONE);
      },
      [&] { method = own; });
}

void AddRow(Relation index, ItemPointer tid, Datum* values, bool* nulls, bool alive, void* state) {
  auto& sorting = *static_cast<Sorting*>(state);
  ItemPointerData marked = *tid;
  marked.ip_posid = static_cast<OffsetNumber>(tid->ip_posid * 2 + (alive ? 1 : 0));
  tuplesort_putindextuplevalues(sorting.sort, index, &marked, values, nulls);
  sorting.put += 1;
}

bool CanConflict(Relation index, IndexTuple key) {
  if (!IndexTupleHasNulls(key)) {
    return true;
  }
  Datum values[INDEX_MAX_KEYS];
  bool nulls[INDEX_MAX_KEYS];
  index_deform_tuple(key, RelationGetDescr(index), values, nulls);
  return !NeverConflicts(index, nulls);
}

void FillPages(Sorting& sorting, Relation table, Builder& builder, bool unique) {
  auto* first = static_cast<IndexTuple>(palloc(kPageBytes));
  bool met = false;  // `first` is of a row with this key that counts
  pg::Boundary([&] { return builder.pages.Begin(); });
  while (IndexTuple key = tuplesort_getindextuple(sorting.sort, true)) {
    CHECK_FOR_INTERRUPTS();
    ItemPointerData tid = std::exchange(key->t_tid, {});
    const bool alive = tid.ip_posid % 2 != 0;
    tid.ip_posid /= 2;
    bool equal = pg::Boundary([&] { return builder.pages.Add({KeyOf(key), AddressOf(&tid), {}}); });
    bool counts = unique && alive && CanConflict(sorting.index, key);
    if (met && equal && counts) {
      RaiseDuplicate(table, sorting.index, first, true);
    }
    if (counts) {
      memcpy(first, key, IndexTupleSize(key));
    }
    met = counts || (met && equal);
    sorting.entries += 1;
    pgstat_progress_update_param(PROGRESS_CREATEIDX_TUPLES_DONE,
                                 static_cast<int64>(sorting.entries));
  }
  pg::Boundary([&] { return builder.pages.Finish(); });
}

}  // namespace

void RequireFusionTable(Relation table, Relation index) {
  if (!IsFusionTable(table)) {
    ereport(ERROR,
            (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
             errmsg("access method \"%s\" indexes fusion tables only", MethodOf(index)->name),
             errdetail("Table \"%s\" is not a fusion table.", RelationGetRelationName(table)),
             errhint("Drop the index \"%s\", and create it anew on the table.",
                     RelationGetRelationName(index))));
  }
}

IndexBuildResult* BuildFusionIndex(Relation table, Relation index, IndexInfo* info) {
  RequireFusionTable(table, index);
  Engine& engine = Use();
  FindComparisons(index);
  ClearIndexSegment(SegmentOf(index), RelationGetRelid(index));
  auto* result = static_cast<IndexBuildResult*>(palloc0(sizeof(IndexBuildResult)));
  MemoryContext context =
      AllocSetContextCreate(CurrentMemoryContext, "fusion index build", ALLOCSET_DEFAULT_SIZES);
  MemoryContext before = MemoryContextSwitchTo(context);
  auto* builder = NewIn<Builder>(context, engine, index);
  Sorting sorting = {};
  sorting.index = index;
  BeginSort(sorting, table);
  Report(PROGRESS_BTREE_PHASE_INDEXBUILD_TABLESCAN);
  result->heap_tuples =
      table_index_build_scan(table, index, info, true, true, AddRow, &sorting, nullptr);
  pgstat_progress_update_param(PROGRESS_CREATEIDX_TUPLES_TOTAL, static_cast<int64>(sorting.put));
  Report(PROGRESS_BTREE_PHASE_PERFORMSORT_1);
  tuplesort_performsort(sorting.sort);
  Report(PROGRESS_BTREE_PHASE_LEAF_LOAD);
  FillPages(sorting, table, *builder, info->ii_Unique);
  result->index_tuples = sorting.entries;
  tuplesort_end(sorting.sort);
  MemoryContextSwitchTo(before);
  MemoryContextDelete(context);
  return result;
}

}  // namespace pgquorum::fusion::server
