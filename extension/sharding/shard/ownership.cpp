#include "extension/sharding/shard/ownership.h"

#include "extension/sharding/catalog.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/sysattr.h"
#include "commands/comment.h"
#include "utils/fmgroids.h"
#include "utils/snapmgr.h"
}

#include <array>

namespace pgquorum::sharding {
namespace {

// A table that has passed stays good for later transactions: a chunk that leaves drops its tables.
struct PassedTable {
  Oid table;
  uint64 transaction;
};

std::array<PassedTable, 4093> g_passed_tables;  // direct-mapped
uint64 g_checking_transaction = 0;
bool g_trusts_earlier_checks = true;

TransactionId ArrivalOf(int chunk) {
  TransactionId arrival = InvalidTransactionId;
  Relation owned = table_open(InternalTable("shard_owned"), AccessShareLock);
  SysScanDesc scan = systable_beginscan(owned, InvalidOid, false, SnapshotSelf, 0, nullptr);
  while (HeapTuple row = systable_getnext(scan)) {
    if (bool is_null = false;
        DatumGetInt32(heap_getattr(row, 1, owned->rd_att, &is_null)) == chunk) {
      arrival = HeapTupleHeaderGetXmin(row->t_data);
    }
  }
  systable_endscan(scan);
  table_close(owned, AccessShareLock);
  if (!TransactionIdIsValid(arrival)) {
    ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                    errmsg("chunk %d is at another shard group", chunk),
                    errhint("Run the transaction again.")));
  }
  return arrival;
}

// A rewrite makes new tables. No schema change touches the row of a system column. It is not read
// from the cache, whose copy would never be frozen.
TransactionId CreationOf(Oid table) {
  std::array<ScanKeyData, 2> keys = {};
  ScanKeyInit(keys.data(), Anum_pg_attribute_attrelid, BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(table));
  ScanKeyInit(&keys[1], Anum_pg_attribute_attnum, BTEqualStrategyNumber, F_INT2EQ,
              Int16GetDatum(TableOidAttributeNumber));
  Relation columns = table_open(AttributeRelationId, AccessShareLock);
  SysScanDesc scan =
      systable_beginscan(columns, AttributeRelidNumIndexId, true, nullptr, 2, keys.data());
  HeapTuple row = systable_getnext(scan);
  if (row == nullptr) {
    elog(ERROR, "relation %u is not a table", table);
  }
  const TransactionId creation = HeapTupleHeaderGetXmin(row->t_data);
  systable_endscan(scan);
  table_close(columns, AccessShareLock);
  return creation;
}

// As finish_rewrite() has marked it: a new partition is empty for an older snapshot anyway.
bool IsAsOldAsItsTable(Oid table) {
  const char* mark = GetComment(table, RelationRelationId, 0);
  return mark != nullptr && strcmp(mark, "as old as its table") == 0;
}

bool Misses(Snapshot snapshot, TransactionId change) {
  return snapshot != nullptr && !TransactionIdIsCurrentTransactionId(change) &&
         XidInMVCCSnapshot(change, snapshot);
}

void RaiseTooOld(const char* detail) {
  ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                  errmsg("the snapshot is too old for a distributed table"),
                  errdetail_internal("%s", detail), errhint("Run the transaction again.")));
}

}  // namespace

void RequireOwned(int chunk) {
  if (chunk != kReferenceChunk) {
    ArrivalOf(chunk);
  }
}

void RequireServed(Oid table, int chunk, Snapshot snapshot) {
  PassedTable& passed = g_passed_tables[table % g_passed_tables.size()];
  if (passed.table == table &&
      (snapshot == nullptr ||
       (passed.transaction < g_checking_transaction && g_trusts_earlier_checks))) {
    return;
  }
  const bool reference = chunk == kReferenceChunk || get_rel_name(table)[0] == 'r';
  const TransactionId arrival = reference ? FrozenTransactionId : ArrivalOf(chunk);
  if (Misses(snapshot, arrival)) {
    RaiseTooOld("One of its chunks has come to this shard group since.");
  }
  if (Misses(snapshot, CreationOf(table)) && !IsAsOldAsItsTable(table)) {
    RaiseTooOld("The table has been distributed or rewritten since.");
  }
  if (!TransactionIdIsCurrentTransactionId(arrival)) {
    passed = {table, g_checking_transaction};
  }
}

void DistrustEarlierChecks() {
  g_trusts_earlier_checks = false;
}

void EndOwnershipChecks() {
  ++g_checking_transaction;
  g_trusts_earlier_checks = true;
}

}  // namespace pgquorum::sharding
