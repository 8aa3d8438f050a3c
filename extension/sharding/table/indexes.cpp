#include "extension/sharding/table/indexes.h"

#include "extension/sharding/table/access_method.h"

extern "C" {
#include "access/amapi.h"
#include "access/relscan.h"
}

namespace pgquorum::sharding {
namespace {

List* g_arbiters = NIL;
ItemPointerData g_conflict = {};

// The cache entry of an index can outlive its table's return to the heap.
IndexAmRoutine OwnRoutine(Relation index) {
  IndexAmRoutine* made = GetIndexAmRoutine(index->rd_amhandler);
  const IndexAmRoutine routine = *made;
  pfree(made);
  return routine;
}

bool SkipEntry(Relation index, Datum* values, bool* nulls, ItemPointer tid, Relation table,
               IndexUniqueCheck check, bool unchanged, IndexInfo* info) {
  return IsDistributed(table)
             ? g_conflict.ip_posid == InvalidOffsetNumber
             : OwnRoutine(index).aminsert(index, values, nulls, tid, table, check, unchanged, info);
}

bool SearchArbiter(IndexScanDesc scan, ScanDirection direction) {
  if (!IsDistributed(scan->heapRelation) || scan->xs_snapshot->snapshot_type != SNAPSHOT_DIRTY) {
    return OwnRoutine(scan->indexRelation).amgettuple(scan, direction);
  }
  if (g_conflict.ip_posid == InvalidOffsetNumber) {
    InContext(TopMemoryContext,
              [scan] { g_arbiters = lappend_oid(g_arbiters, scan->indexRelation->rd_id); });
    return false;
  }
  scan->xs_heaptid = std::exchange(g_conflict, {});
  scan->xs_recheck = false;
  return true;
}

}  // namespace

void KeepIndexesEmpty(Relation table) {
  List* indexes = RelationGetIndexList(table);
  for (int i = 0; i < list_length(indexes); ++i) {
    Relation index = index_open(list_nth_oid(indexes, i), RowExclusiveLock);
    // Each cache entry has its own copy of the routine, and keeps it while it is open.
    index->rd_indam->aminsert = SkipEntry;
    if (index->rd_index->indisunique) {
      index->rd_indam->amgettuple = SearchArbiter;
    }
    index_close(index, NoLock);
  }
  list_free(indexes);
}

void PrepareUpserts(EState* executor) {
  for (ResultRelInfo* target : Each<ResultRelInfo>(executor->es_opened_result_relations)) {
    if (IsDistributed(target->ri_RelationDesc) && target->ri_IndexRelationDescs == nullptr) {
      InContext(executor->es_query_cxt, [target] {
        ExecOpenIndices(target, true);
        KeepIndexesEmpty(target->ri_RelationDesc);
      });
    }
  }
}

void PreparePartition(Relation table) {
  if (table->rd_rel->relispartition) {
    KeepIndexesEmpty(table);
  }
}

List* TakeArbiters() {
  return std::exchange(g_arbiters, NIL);
}

void ReportConflict(ItemPointerData row) {
  g_conflict = row;
}

void ForgetUpsert() {
  list_free(TakeArbiters());
  g_conflict = {};
}

}  // namespace pgquorum::sharding
