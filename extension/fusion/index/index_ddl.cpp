// How indexes come to fusion tables.
//
// PostgreSQL's core names the access method btree in places of its own: PRIMARY KEY and UNIQUE make
// a btree, foreign keys want operator classes of btree. So every index of a fusion table is created
// as a btree, with btree's operator classes; when its catalog rows have been written and before it
// is built, this file gives it the access method fusion_btree. All B-tree operator classes work,
// those of other extensions as well. The same goes for the other methods of index_methods.h.
#include "extension/fusion/index/index_am.h"

#include "extension/fusion/engine/segments.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "catalog/pg_am.h"
#include "catalog/pg_class.h"
#include "catalog/pg_index.h"
#include "commands/defrem.h"
#include "storage/lmgr.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/relcache.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat_storage.h"

namespace pgquorum::fusion::server {
namespace {

// InvalidOid for other relations.
Oid MethodOfNewIndex(Oid relation) {
  Relation rel = RelationIdGetRelation(relation);
  if (!RelationIsValid(rel)) {
    return InvalidOid;
  }
  Oid method = rel->rd_rel->relkind == RELKIND_INDEX ? rel->rd_rel->relam : InvalidOid;
  RelationClose(rel);
  return method;
}

// An index depends on its access method through its operator classes, but ours are btree's. Without
// this, DROP EXTENSION would remove the access method before the index. btree itself is pinned.
void DependOnMethod(Oid index, Oid method) {
  deleteDependencyRecordsForClass(RelationRelationId, index, AccessMethodRelationId,
                                  DEPENDENCY_NORMAL);
  ObjectAddress dependent = {RelationRelationId, index, 0};
  ObjectAddress referenced = {AccessMethodRelationId, method, 0};
  recordDependencyOn(&dependent, &referenced, DEPENDENCY_NORMAL);
}

// Of an index whose catalog rows this very command has written.
Oid TableOf(Oid index) {
  Oid table = InvalidOid;
  Relation catalog = table_open(IndexRelationId, AccessShareLock);
  ScanKeyData key;
  ScanKeyInit(&key, Anum_pg_index_indexrelid, BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(index));
  SysScanDesc scan = systable_beginscan(catalog, IndexRelidIndexId, true, SnapshotSelf, 1, &key);
  HeapTuple row = systable_getnext(scan);
  if (HeapTupleIsValid(row)) {
    table = reinterpret_cast<Form_pg_index>(GETSTRUCT(row))->indrelid;
  }
  systable_endscan(scan);
  table_close(catalog, AccessShareLock);
  return table;
}

bool IsFusionTableNumber(Oid table) {
  Relation rel = OidIsValid(table) ? RelationIdGetRelation(table) : nullptr;
  if (rel == nullptr) {
    return false;
  }
  bool fusion = IsFusionTable(rel);
  RelationClose(rel);
  return fusion;
}

// For an index that was built in this transaction, the relation cache reads the catalog rows again
// but keeps the access method's functions. A rollback that keeps the entry would not undo this.
void ChangeRoutine(Oid index, Oid handler) {
  Relation rel = RelationIdGetRelation(index);
  SubTransactionId built = rel->rd_createSubid != InvalidSubTransactionId
                               ? rel->rd_createSubid
                               : compat::FirstNewStorage(rel);
  if (built == InvalidSubTransactionId) {
    RelationClose(rel);
    return;
  }
  if (built != GetCurrentSubTransactionId()) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("cannot convert a table to or from fusion in this subtransaction"),
                    errdetail("Index \"%s\" was built earlier in the same transaction.",
                              RelationGetRelationName(rel)),
                    errhint("Commit first, or convert the table outside the savepoint or exception "
                            "block.")));
  }
  IndexAmRoutine* routine = GetIndexAmRoutine(handler);
  *rel->rd_indam = *routine;
  rel->rd_amhandler = handler;
  pfree(routine);
  RelationClose(rel);
}

// InvalidOid: the extension is not in this database.
Oid HandlerOf(Oid method) {
  HeapTuple row = SearchSysCache1(AMOID, ObjectIdGetDatum(method));
  if (!HeapTupleIsValid(row)) {
    return InvalidOid;
  }
  Oid handler = reinterpret_cast<Form_pg_am>(GETSTRUCT(row))->amhandler;
  ReleaseSysCache(row);
  return handler;
}

bool IsOurName(const char* method) {
  return FindFusionMethod(method) != nullptr;
}

void SayBuiltin(char*& method) {
  method = pstrdup(FindFusionMethod(method)->builtin_name);
}

// The first EXCLUDE USING fusion_btree that ALTER TABLE adds, or null.
Constraint* NextExclusion(AlterTableStmt* stmt) {
  ListCell* cell;
  foreach (cell, stmt->cmds) {
    auto* command = lfirst_node(AlterTableCmd, cell);
    if (command->subtype == AT_AddConstraint && IsA(command->def, Constraint) &&
        IsOurName(castNode(Constraint, command->def)->access_method)) {
      return castNode(Constraint, command->def);
    }
  }
  return nullptr;
}

// Partitioned tables may have fusion partitions.
void RequireFusion(const RangeVar* name, const IndexMethod& method) {
  Oid table = RangeVarGetRelid(name, NoLock, true);
  if (!OidIsValid(table) || get_rel_relkind(table) == RELKIND_PARTITIONED_TABLE ||
      IsFusionTableNumber(table)) {
    return;
  }
  ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                  errmsg("access method \"%s\" indexes fusion tables only", method.name),
                  errdetail("\"%s\" is not a fusion table.", name->relname),
                  errhint("Write USING %s, which suits every table.", method.builtin_name)));
}

}  // namespace

void ChangeIndexMethod(Oid index, Oid method) {
  Relation catalog = table_open(RelationRelationId, RowExclusiveLock);
  // The table's ShareLock does not keep out those who update this row in place.
  HeapTuple row = SearchSysCacheLockedCopy1(RELOID, ObjectIdGetDatum(index));
  if (!HeapTupleIsValid(row)) {
    elog(ERROR, "cache lookup failed for relation %u", index);
  }
  bool none = false;
  Datum parameters = heap_getattr(row, Anum_pg_class_reloptions, RelationGetDescr(catalog), &none);
  if (!none && FindFusionMethod(method) != nullptr) {
    WarnOfIgnoredIndexParameters(parameters);
  }
  reinterpret_cast<Form_pg_class>(GETSTRUCT(row))->relam = method;
  ItemPointerData locked = row->t_self;
  CatalogTupleUpdate(catalog, &locked, row);
  UnlockTuple(catalog, &locked, InplaceUpdateTupleLock);
  heap_freetuple(row);
  table_close(catalog, RowExclusiveLock);
  DependOnMethod(index, method);
  ChangeRoutine(index, HandlerOf(method));
}

void RefuseIndexMethod(const char* index) {
  ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                  errmsg("fusion tables cannot have indexes of other access methods"),
                  errdetail("Index \"%s\" would be recovered from the write-ahead log, its table "
                            "from the fusion redo.",
                            index),
                  errhint("Drop the index and use btree, hash, gin, gist or brin, or use access "
                          "method heap for the table.")));
  pg_unreachable();
}

void AdoptIndex(Oid index) {
  Oid requested = Memory() != nullptr ? MethodOfNewIndex(index) : InvalidOid;
  if (!OidIsValid(requested) || !IsFusionTableNumber(TableOf(index))) {
    return;
  }
  const IndexMethod* method = FindCounterpart(requested);
  CommandCounterIncrement();
  // The build refuses these too, but CONCURRENTLY has committed an invalid index by then.
  if (method == nullptr) {
    RefuseIndexMethod(get_rel_name(index));
  }
  if (OidIsValid(get_rel_tablespace(index))) {
    RaiseTablespace(get_rel_name(index));
  }
  ChangeIndexMethod(index, FusionMethodOid(*method));
}

PlannedStmt* SayBtree(PlannedStmt* statement) {
  Node* node = statement->utilityStmt;
  if (IsA(node, IndexStmt)) {
    auto* stmt = castNode(IndexStmt, node);
    if (!IsOurName(stmt->accessMethod)) {
      return statement;
    }
    if (!stmt->transformed) {  // LIKE copies the name, also for a heap table
      RequireFusion(stmt->relation, *FindFusionMethod(stmt->accessMethod));
    }
  } else if (!IsA(node, AlterTableStmt) ||
             NextExclusion(castNode(AlterTableStmt, node)) == nullptr) {
    return statement;
  }
  // A statement may be kept by a plan cache.
  auto* copy = static_cast<PlannedStmt*>(copyObjectImpl(statement));
  if (IsA(copy->utilityStmt, IndexStmt)) {
    SayBuiltin(castNode(IndexStmt, copy->utilityStmt)->accessMethod);
    return copy;
  }
  auto* stmt = castNode(AlterTableStmt, copy->utilityStmt);
  while (Constraint* constraint = NextExclusion(stmt)) {
    SayBuiltin(constraint->access_method);
  }
  return copy;
}

void DescribeIndexes(const Query* query, RelOptInfo* info) {
  bool compares_rows = info->indexlist != NIL && ComparesRows(query);
  ListCell* cell;
  foreach (cell, info->indexlist) {
    auto* described = lfirst_node(IndexOptInfo, cell);
    Relation index = RelationIdGetRelation(described->indexoid);
    if (RelationIsValid(index) && IsFusionIndex(index)) {
      IndexShape shape = ShapeOf(index);
      double known = index->rd_rel->reltuples;
      described->pages = shape.blocks;
      described->tree_height = static_cast<int>(shape.level);
      // The relation cache may say the built-in method: statements.h
      described->relam =
          compares_rows ? MethodOf(index)->builtin : FusionMethodOid(*MethodOf(index));
      described->tuples =
          described->indpred == NIL || known < 0 || known > info->tuples ? info->tuples : known;
    }
    if (RelationIsValid(index)) {
      RelationClose(index);
    }
  }
}

}  // namespace pgquorum::fusion::server
