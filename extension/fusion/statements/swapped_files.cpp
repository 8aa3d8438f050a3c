#include "extension/fusion/statements/swapped_files.h"

#include <span>

#include "pgcommon/pg.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_class.h"
#include "commands/defrem.h"
#include "storage/sinval.h"
#include "utils/fmgroids.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
}

namespace pgquorum::fusion::server {
namespace {

const FormData_pg_class& FormOf(HeapTuple row) {
  return *reinterpret_cast<Form_pg_class>(GETSTRUCT(row));
}

bool IsTable(const FormData_pg_class& form) {
  return form.relkind == RELKIND_RELATION || form.relkind == RELKIND_MATVIEW;
}

bool IsRemovedByThisTransaction(HeapTuple row) {
  return (row->t_data->t_infomask & HEAP_XMAX_INVALID) == 0 &&
         TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetUpdateXid(row->t_data));
}

// The access method of another table that has had this one's file in this transaction, if it
// differs. ALTER TABLE ... SET ACCESS METHOD hands the method over together with the file.
Oid OtherMethodOfFile(Relation catalog, const FormData_pg_class& table) {
  ScanKeyData keys[2];
  ScanKeyInit(&keys[0], Anum_pg_class_reltablespace, BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(table.reltablespace));
  ScanKeyInit(&keys[1], Anum_pg_class_relfilenode, BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(table.relfilenode));
  SysScanDesc scan =
      systable_beginscan(catalog, ClassTblspcRelfilenodeIndexId, true, SnapshotAny, 2, keys);
  Oid method = InvalidOid;
  while (HeapTuple row = systable_getnext(scan)) {
    const FormData_pg_class& former = FormOf(row);
    if (former.oid != table.oid && former.relam != table.relam && IsRemovedByThisTransaction(row)) {
      method = former.relam;
    }
  }
  systable_endscan(scan);
  return method;
}

void RefuseForeignFile(Relation catalog, const FormData_pg_class& table) {
  const Oid other = OtherMethodOfFile(catalog, table);
  const Oid fusion = OidIsValid(other) ? get_am_oid("fusion", true) : InvalidOid;
  if (OidIsValid(fusion) && (other == fusion || table.relam == fusion)) {
    ereport(ERROR,
            (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
             errmsg("cannot exchange the files of tables with different access methods"),
             errdetail("Table \"%s\" uses %s, and was given the file of a table that uses %s.",
                       NameStr(table.relname), get_am_name(table.relam), get_am_name(other)),
             errhint("Run the tool with default_table_access_method set to the table's own method, "
                     "or use VACUUM FULL.")));
  }
}

void CheckRelation(Oid relation) {
  Relation catalog = table_open(RelationRelationId, AccessShareLock);
  ScanKeyData key;
  ScanKeyInit(&key, Anum_pg_class_oid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(relation));
  SysScanDesc scan = systable_beginscan(catalog, ClassOidIndexId, true, SnapshotSelf, 1, &key);
  HeapTuple row = systable_getnext(scan);
  if (HeapTupleIsValid(row) && IsTable(FormOf(row)) && OidIsValid(FormOf(row).relfilenode) &&
      TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(row->t_data))) {
    RefuseForeignFile(catalog, FormOf(row));
  }
  systable_endscan(scan);
  table_close(catalog, AccessShareLock);
}

}  // namespace

// Every change of a row of pg_class has queued an invalidation of its relation.
void RefuseSwappedFiles() {
  if (!TransactionIdIsValid(GetTopTransactionIdIfAny())) {
    return;
  }
  SharedInvalidationMessage* messages = nullptr;
  bool init_file = false;
  const int count = xactGetCommittedInvalidationMessages(&messages, &init_file);
  for (const SharedInvalidationMessage& message :
       std::span(messages, static_cast<std::size_t>(count))) {
    if (message.id == SHAREDINVALRELCACHE_ID && OidIsValid(message.rc.relId)) {
      CheckRelation(message.rc.relId);
    }
  }
}

}  // namespace pgquorum::fusion::server
