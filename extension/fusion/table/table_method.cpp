// ALTER TABLE … SET ACCESS METHOD between heap and fusion.
//
// PostgreSQL writes the rows into a table that it makes for the purpose, exchanges the files of the
// two, and builds the table's indexes anew, with the access methods that they have. So the indexes
// change theirs when the files have been exchanged. And a fusion table has no TOAST table, from
// which PostgreSQL concludes that the new one needs none: it gets one when it is made.
#include "extension/fusion/index/index_am.h"
#include "extension/fusion/engine/publications.h"
#include "extension/fusion/engine/segments.h"
#include "extension/fusion/engine/statements.h"
#include "extension/fusion/table/large_pointer.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/genam.h"
#include "access/table.h"
#include "access/transam.h"
#include "access/xact.h"
#include "catalog/indexing.h"
#include "catalog/pg_am.h"
#include "catalog/pg_class.h"
#include "catalog/toasting.h"
#include "commands/defrem.h"
#include "storage/lockdefs.h"
#include "utils/fmgroids.h"
#include "utils/relcache.h"
#include "utils/snapmgr.h"
}

namespace pgquorum::fusion::server {
namespace {

constexpr char kTableAmName[] = "fusion";

// As this very command has written it; all zero when there is no such relation.
FormData_pg_class ClassRowNow(Oid table) {
  FormData_pg_class form = {};
  Relation catalog = table_open(RelationRelationId, AccessShareLock);
  ScanKeyData key;
  ScanKeyInit(&key, Anum_pg_class_oid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(table));
  SysScanDesc scan = systable_beginscan(catalog, ClassOidIndexId, true, SnapshotSelf, 1, &key);
  HeapTuple row = systable_getnext(scan);
  if (HeapTupleIsValid(row)) {
    memcpy(&form, GETSTRUCT(row), CLASS_TUPLE_SIZE);
  }
  systable_endscan(scan);
  table_close(catalog, AccessShareLock);
  return form;
}

bool HoldsRows(Relation rel) {
  return rel->rd_rel->relkind == RELKIND_RELATION || rel->rd_rel->relkind == RELKIND_MATVIEW;
}

void ChangeIndexes(Relation table, bool to_fusion) {
  List* indexes = RelationGetIndexList(table);
  ListCell* cell;
  foreach (cell, indexes) {
    Relation index = RelationIdGetRelation(lfirst_oid(cell));
    bool ours = RelationIsValid(index) && IsFusionIndex(index);
    const IndexMethod* method =
        RelationIsValid(index) ? FindCounterpart(index->rd_rel->relam) : nullptr;
    if (RelationIsValid(index)) {
      RelationClose(index);
    }
    if (to_fusion && !ours && method != nullptr) {
      ChangeIndexMethod(lfirst_oid(cell), FusionMethodOid(*method));
    } else if (!to_fusion && ours) {
      ChangeIndexMethod(lfirst_oid(cell), method->builtin);
      Use().index_files = true;  // their segments go with the commit
    }
  }
  list_free(indexes);
}

}  // namespace

void TableMade(Oid table) {
  Relation rel = Memory() != nullptr ? RelationIdGetRelation(table) : nullptr;
  if (!RelationIsValid(rel)) {
    return;
  }
  if (IsFusionTable(rel)) {
    NoteMaybePublished(table);
  }
  Oid replaces = HoldsRows(rel) && !IsFusionTable(rel) ? rel->rd_rel->relrewrite : InvalidOid;
  RelationClose(rel);
  Relation old = OidIsValid(replaces) ? RelationIdGetRelation(replaces) : nullptr;
  if (!RelationIsValid(old)) {
    return;
  }
  bool fusion = IsFusionTable(old);
  RelationClose(old);
  if (fusion) {
    RefuseWhileLargeValuesAreHeld(replaces);
    CommandCounterIncrement();
    NewHeapCreateToastTable(table, Datum{0}, AccessExclusiveLock, InvalidOid);
  }
}

void TableAltered(Oid table) {
  if (table < FirstNormalObjectId) {
    return;
  }
  Relation rel = RelationIdGetRelation(table);
  if (!RelationIsValid(rel)) {
    return;
  }
  FormData_pg_class now = ClassRowNow(table);
  // PostgreSQL has copied the index's empty file, without asking the access method.
  if (IsFusionIndex(rel) && now.reltablespace != rel->rd_rel->reltablespace) {
    RaiseTablespace(RelationGetRelationName(rel));
  }
  bool converted = HoldsRows(rel) && OidIsValid(now.relam) && now.relam != rel->rd_rel->relam;
  if (converted || now.relnamespace != rel->rd_rel->relnamespace) {
    NoteMaybePublished(table);
  }
  if (converted) {
    bool to_fusion = now.relam == get_table_am_oid(kTableAmName, true);
    if (to_fusion || IsFusionTable(rel)) {
      ChangeIndexes(rel, to_fusion);
    }
  }
  RelationClose(rel);
}

}  // namespace pgquorum::fusion::server
