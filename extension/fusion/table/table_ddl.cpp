// Segments of tables, and what of DDL there is not.
#include "extension/fusion/engine/segments.h"
#include "extension/fusion/engine/statements.h"
#include "extension/fusion/table/large_pointer.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/multixact.h"
#include "catalog/pg_am_d.h"
#include "catalog/storage.h"
#include "miscadmin.h"
#include "storage/smgr.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat_executor.h"
#include "pgcommon/compat_storage.h"

namespace pgquorum::fusion::server {
namespace {

void SetNewFilenode(Relation rel, const compat::FileLocator* fresh, char persistence,
                    TransactionId* freeze, MultiXactId* multi) {
  if (persistence == RELPERSISTENCE_TEMP && IsRefreshing()) {
    // The catalogs have not been told yet: they will get what is in the entry.
    rel->rd_rel->relam = HEAP_TABLE_AM_OID;
    rel->rd_tableam = GetHeapamTableAmRoutine();
    (rel->rd_tableam->*compat::kSetNewStorage)(rel, fresh, persistence, freeze, multi);
    return;
  }
  if (persistence != RELPERSISTENCE_PERMANENT) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("fusion tables can be neither temporary nor unlogged"),
                    errhint("Use the access method heap for such tables.")));
  }
  const auto [tablespace, database, number] = *fresh;
  if (tablespace != MyDatabaseTableSpace) {
    Oid rewritten = rel->rd_rel->relrewrite;
    RaiseTablespace(OidIsValid(rewritten) ? get_rel_name(rewritten) : RelationGetRelationName(rel));
  }
  if (IsBinaryUpgrade) {  // the old server ran without pgquorum, so it has not refused
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("pg_upgrade cannot upgrade fusion tables"),
                    errhint("Convert each one with ALTER TABLE ... SET ACCESS METHOD heap before "
                            "the upgrade and back after it, or use pg_dump.")));
  }
  Use();
  // Rows carry no transaction ids of PostgreSQL: nothing has to be frozen.
  *freeze = InvalidTransactionId;
  *multi = InvalidMultiXactId;
  // An empty file of PostgreSQL's own: it reserves the number, and goes with the transaction.
  smgrclose(RelationCreateStorage(*fresh, persistence, true));
  MakeTableSegment(SegmentOf(database, number));
  const auto former = static_cast<Oid>(SegmentOf(rel));
  if (OidIsValid(former) && former != number) {
    RemoveAtCommit(SegmentOf(rel));
  }
}

void Truncate(Relation rel) {
  InvalidateLargeValues(rel);
  EmptyTableSegment(SegmentOf(rel));
}

void CopyData(Relation rel, const compat::FileLocator*) {
  RaiseTablespace(RelationGetRelationName(rel));
}

bool NeedsToastTable(Relation) {
  return false;
}

Oid ToastAm(Relation rel) {
  return rel->rd_rel->relam;
}

}  // namespace

void FillDdl(TableAmRoutine& routine) {
  routine.*compat::kSetNewStorage = SetNewFilenode;
  routine.relation_nontransactional_truncate = Truncate;
  routine.relation_copy_data = CopyData;
  routine.relation_copy_for_cluster = CopyForCluster;
  routine.relation_needs_toast_table = NeedsToastTable;
  routine.relation_toast_am = ToastAm;
}

}  // namespace pgquorum::fusion::server
