#include "extension/sharding/hooks/undistributed.h"

extern "C" {
#include "access/genam.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
}

#include "pgcommon/sharding_standby.h"

namespace pgquorum::sharding {
namespace {

// Every query comes here, so it asks only the cache.
bool MayBeRewrittenSince(Oid table, Snapshot snapshot) {
  HeapTuple row = SearchSysCache1(RELOID, ObjectIdGetDatum(table));
  if (row == nullptr) {
    return false;
  }
  const auto* form = reinterpret_cast<Form_pg_class>(GETSTRUCT(row));
  const bool rewritten = form->relkind == RELKIND_RELATION && form->relfilenode != table &&
                         form->relpersistence != RELPERSISTENCE_TEMP;
  const TransactionId change = HeapTupleHeaderGetXmin(row->t_data);
  ReleaseSysCache(row);
  // This transaction's own change hides the one before it.
  return rewritten &&
         (TransactionIdIsCurrentTransactionId(change) ? IsolationUsesXactSnapshot()
                                                      : XidInMVCCSnapshot(change, snapshot));
}

bool IsDeletedSince(HeapTupleHeader row, Snapshot snapshot) {
  if ((row->t_infomask & HEAP_XMAX_INVALID) != 0 || HEAP_XMAX_IS_LOCKED_ONLY(row->t_infomask)) {
    return false;
  }
  const TransactionId deleter = HeapTupleHeaderGetUpdateXid(row);
  return XidInMVCCSnapshot(deleter, snapshot) && TransactionIdDidCommit(deleter);
}

// The snapshot keeps the table's deleted row in our catalog from being vacuumed.
bool WasDistributedSince(Oid table, Snapshot snapshot) {
  const Oid id =
      OidIsValid(get_am_oid(kAccessMethod, true))
          ? get_relname_relid("shard_table", get_namespace_oid("pgquorum_internal", true))
          : InvalidOid;
  Relation tables = OidIsValid(id) ? try_table_open(id, AccessShareLock) : nullptr;
  if (tables == nullptr) {
    return false;
  }
  bool found = false;
  SysScanDesc scan = systable_beginscan(tables, InvalidOid, false, SnapshotAny, 0, nullptr);
  while (HeapTuple row = systable_getnext(scan)) {
    bool is_null = false;
    found = found || (DatumGetObjectId(heap_getattr(row, 1, tables->rd_att, &is_null)) == table &&
                      IsDeletedSince(row->t_data, snapshot));
  }
  systable_endscan(scan);
  table_close(tables, AccessShareLock);
  return found;
}

void CheckUndistributed(Oid table, Snapshot snapshot) {
  if (table >= FirstNormalObjectId && snapshot != nullptr &&
      snapshot->snapshot_type == SNAPSHOT_MVCC && MayBeRewrittenSince(table, snapshot) &&
      StorageOf(table) == Storage::kOrdinary && WasDistributedSince(table, snapshot)) {
    ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                    errmsg("the snapshot is too old for table \"%s\"", get_rel_name(table)),
                    errdetail("The table has been undistributed since."),
                    errhint("Run the transaction again.")));
  }
}

}  // namespace

void CheckUndistributedTables(const QueryDesc* query) {
  const List* entries = query->plannedstmt->rtable;
  for (int i = 0; i < list_length(entries); ++i) {
    CheckUndistributed(list_nth_node(RangeTblEntry, entries, i)->relid, query->snapshot);
  }
}

void CheckUndistributedCopy(const CopyStmt* copy) {
  if (copy->relation != nullptr && !copy->is_from && ActiveSnapshotSet()) {
    CheckUndistributed(RangeVarGetRelid(copy->relation, NoLock, true), GetActiveSnapshot());
  }
}

}  // namespace pgquorum::sharding
