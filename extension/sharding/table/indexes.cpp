#include "extension/sharding/table/indexes.h"

#include "extension/sharding/table/access_method.h"

extern "C" {
#include "access/amapi.h"
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/relscan.h"
#include "utils/fmgroids.h"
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

void KeepIndexEmpty(Oid id) {
  Relation index = index_open(id, RowExclusiveLock);
  // Each cache entry has its own copy of the routine, and keeps it while it is open.
  index->rd_indam->aminsert = SkipEntry;
  if (index->rd_index->indisunique) {
    index->rd_indam->amgettuple = SearchArbiter;
  }
  index_close(index, NoLock);
}

}  // namespace

void KeepIndexesEmpty(Relation table) {
  List* indexes = RelationGetIndexList(table);
  for (int i = 0; i < list_length(indexes); ++i) {
    KeepIndexEmpty(list_nth_oid(indexes, i));
  }
  list_free(indexes);
}

void KeepDeadIndexesEmpty(Relation table) {
  ScanKeyData key;
  ScanKeyInit(&key, Anum_pg_index_indrelid, BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(table->rd_id));
  Relation catalog = table_open(IndexRelationId, AccessShareLock);
  SysScanDesc scan = systable_beginscan(catalog, IndexIndrelidIndexId, true, nullptr, 1, &key);
  while (HeapTuple row = systable_getnext(scan)) {
    const Oid index = reinterpret_cast<Form_pg_index>(GETSTRUCT(row))->indexrelid;
    LOCKTAG tag;
    SET_LOCKTAG_RELATION(tag, MyDatabaseId, index);
    if (compat::HoldsLock(tag, RowExclusiveLock)) {
      KeepIndexEmpty(index);
    }
  }
  systable_endscan(scan);
  table_close(catalog, AccessShareLock);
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
