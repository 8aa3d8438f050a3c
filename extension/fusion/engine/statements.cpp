#include <utility>

#include "extension/fusion/index/index_am.h"
#include "extension/fusion/table/table_am.h"

#include "extension/fusion/engine/statements.h"

extern "C" {
#include "access/htup_details.h"
#include "access/nbtree.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/index.h"
#include "catalog/namespace.h"
#include "catalog/pg_am.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "commands/defrem.h"
#include "commands/tablecmds.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "storage/sinval.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/relcache.h"
#include "utils/syscache.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::fusion::server {
namespace {

constexpr char kTableAmName[] = "fusion";
constexpr char kHeap[] = "heap";

bool g_refreshing = false;

// Whether a table of this name would be temporary or unlogged.
bool IsPassing(const RangeVar* name) {
  if (name->relpersistence != RELPERSISTENCE_PERMANENT) {
    return true;
  }
  if (name->schemaname != nullptr) {
    return strcmp(name->schemaname, "pg_temp") == 0 ||
           isTempNamespace(get_namespace_oid(name->schemaname, true));
  }
  List* path = fetch_search_path(false);
  bool temporary = path != NIL && isTempNamespace(linitial_oid(path));
  list_free(path);
  return temporary;
}

// Where the statement that makes such a table has its access method, or null.
char** MethodOfPassing(Node* node) {
  if (IsA(node, CreateStmt)) {
    auto* stmt = castNode(CreateStmt, node);
    bool stored = stmt->partspec == nullptr;  // partitioned tables have no access method
    return stored && IsPassing(stmt->relation) ? &stmt->accessMethod : nullptr;
  }
  if (IsA(node, CreateTableAsStmt)) {
    auto* stmt = castNode(CreateTableAsStmt, node);
    return IsPassing(stmt->into->rel) ? &stmt->into->accessMethod : nullptr;
  }
  if (IsA(node, ExplainStmt)) {
    auto* query = castNode(Query, castNode(ExplainStmt, node)->query);
    return query->utilityStmt != nullptr ? MethodOfPassing(query->utilityStmt) : nullptr;
  }
  return nullptr;
}

Oid NumberOf(const RangeVar* name) {
  return RangeVarGetRelid(name, NoLock, true);
}

void ShowTableAsBtree(Oid table) {
  Relation rel = RelationIdGetRelation(table);
  if (!RelationIsValid(rel)) {
    return;
  }
  List* indexes = IsFusionTable(rel) ? RelationGetIndexList(rel) : NIL;
  RelationClose(rel);
  ListCell* cell;
  foreach (cell, indexes) {
    ShowIndexAsBtree(lfirst_oid(cell));
  }
  list_free(indexes);
}

bool IsFusionRelation(Oid relation) {
  Relation rel = OidIsValid(relation) ? RelationIdGetRelation(relation) : nullptr;
  if (!RelationIsValid(rel)) {
    return false;
  }
  bool fusion = IsFusionTable(rel) || IsFusionIndex(rel);
  RelationClose(rel);
  return fusion;
}

// The relation itself, or one of its partitions.
bool InvolvesFusion(Oid relation) {
  ListCell* cell;
  foreach (cell, OidIsValid(relation) ? find_all_inheritors(relation, NoLock, nullptr) : NIL) {
    if (IsFusionRelation(lfirst_oid(cell))) {
      return true;
    }
  }
  return false;
}

// With its partitions unless `partitions` is NoLock. Nothing is locked for a statement that
// PostgreSQL will refuse for its user or its transaction.
void LockEarly(Oid relation, LOCKMODE mode, LOCKMODE partitions) {
  if (!OidIsValid(relation) || XactReadOnly || !compat::OwnsRelation(relation)) {
    return;
  }
  LockRelationOid(relation, mode);
  if (partitions != NoLock && get_rel_relkind(relation) == RELKIND_PARTITIONED_TABLE) {
    find_all_inheritors(relation, partitions, nullptr);
  }
}

void ShowForAttach(const AlterTableStmt* stmt, Oid part) {
  if (!InvolvesFusion(part)) {
    return;
  }
  LockEarly(NumberOf(stmt->relation), AlterTableGetLockLevel(stmt->cmds), NoLock);
  if (stmt->objtype == OBJECT_INDEX) {
    LockEarly(IndexGetRelation(part, true), AccessShareLock, NoLock);
    LockEarly(part, AccessExclusiveLock, NoLock);
    ShowIndexAsBtree(part);
  } else {
    LockEarly(part, AccessExclusiveLock, AccessExclusiveLock);
    ShowPartitionsAsBtree(part);
  }
}

// Statements that take over existing indexes of a table or of its partitions.
void ShowForNewIndex(const RangeVar* name, LOCKMODE mode) {
  Oid table = NumberOf(name);
  if (InvolvesFusion(table)) {
    LockEarly(table, mode, name->inh ? ShareLock : NoLock);
    ShowPartitionsAsBtree(table);
  }
}

bool AddsKey(const AlterTableCmd* command) {
  if (command->subtype != AT_AddConstraint) {
    return false;
  }
  ConstrType type = castNode(Constraint, command->def)->contype;
  return type == CONSTR_PRIMARY || type == CONSTR_UNIQUE || type == CONSTR_EXCLUSION;
}

bool IndexesColumn(Oid index, AttrNumber column) {
  Relation rel = RelationIdGetRelation(index);
  const int2vector& columns = rel->rd_index->indkey;
  bool found = false;
  for (int i = 0; i < columns.dim1; ++i) {
    found = found || columns.values[i] == column;
  }
  RelationClose(rel);
  return found;
}

// A new type replaces the index, and nothing can show the new one as a btree in time.
void RefuseRetypedKey(const AlterTableStmt* stmt, const char* index_name) {
  Oid table = NumberOf(stmt->relation);
  Oid index =
      index_name != nullptr ? get_relname_relid(index_name, get_rel_namespace(table)) : InvalidOid;
  if (!IsFusionRelation(index) || IndexGetRelation(index, true) != table) {
    return;
  }
  ListCell* cell;
  foreach (cell, stmt->cmds) {
    auto* command = lfirst_node(AlterTableCmd, cell);
    if (command->subtype == AT_AlterColumnType &&
        IndexesColumn(index, get_attnum(table, command->name))) {
      ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                      errmsg("cannot change a column of fusion index \"%s\" and use the index for "
                             "a constraint in one statement",
                             index_name),
                      errhint("Use two ALTER TABLE statements.")));
    }
  }
}

void ShowForAlterTable(const AlterTableStmt* stmt) {
  ListCell* cell;
  foreach (cell, stmt->cmds) {
    auto* command = lfirst_node(AlterTableCmd, cell);
    if (command->subtype == AT_AttachPartition) {
      ShowForAttach(stmt, NumberOf(castNode(PartitionCmd, command->def)->name));
    } else if (AddsKey(command)) {
      ShowForNewIndex(stmt->relation, AlterTableGetLockLevel(stmt->cmds));
      RefuseRetypedKey(stmt, castNode(Constraint, command->def)->indexname);
    }
  }
}

// SET UNLOGGED on a fusion table, in a statement that chooses no access method.
bool MakesFusionTableUnlogged(Node* node) {
  if (!IsA(node, AlterTableStmt)) {
    return false;
  }
  const auto* stmt = castNode(AlterTableStmt, node);
  bool unlogged = false;
  ListCell* cell;
  foreach (cell, stmt->cmds) {
    const AlterTableType type = lfirst_node(AlterTableCmd, cell)->subtype;
    if (type == AT_SetAccessMethod) {
      return false;
    }
    unlogged = unlogged || type == AT_SetUnLogged;
  }
  const Oid table = unlogged ? NumberOf(stmt->relation) : InvalidOid;
  return IsFusionRelation(table) && get_rel_relkind(table) == RELKIND_RELATION;
}

PlannedStmt* WithConversionToHeap(const PlannedStmt* statement) {
  auto* copy = static_cast<PlannedStmt*>(copyObjectImpl(statement));
  auto* stmt = castNode(AlterTableStmt, copy->utilityStmt);
  AlterTableCmd* conversion = makeNode(AlterTableCmd);
  conversion->subtype = AT_SetAccessMethod;
  conversion->name = pstrdup(kHeap);
  stmt->cmds = lappend(stmt->cmds, conversion);
  ereport(WARNING,
          (errmsg("SET UNLOGGED converts fusion table \"%s\" to heap", stmt->relation->relname),
           errhint("To undo it, use SET LOGGED, SET ACCESS METHOD fusion.")));
  return copy;
}

}  // namespace

PlannedStmt* PassingAsHeap(PlannedStmt* statement) {
  if (Memory() == nullptr || strcmp(default_table_access_method, kTableAmName) != 0) {
    return statement;
  }
  if (MakesFusionTableUnlogged(statement->utilityStmt)) {
    return WithConversionToHeap(statement);
  }
  char** method = MethodOfPassing(statement->utilityStmt);
  if (method == nullptr || *method != nullptr) {
    return statement;
  }
  // A statement may be kept by a plan cache.
  auto* copy = static_cast<PlannedStmt*>(copyObjectImpl(statement));
  *MethodOfPassing(copy->utilityStmt) = pstrdup(kHeap);
  return copy;
}

void ShowIndexAsBtree(Oid index) {
  Relation rel = OidIsValid(index) ? RelationIdGetRelation(index) : nullptr;
  if (!RelationIsValid(rel)) {
    return;
  }
  if (IsFusionIndex(rel) && MethodOf(rel)->builtin != BTREE_AM_OID) {
    rel->rd_rel->relam = MethodOf(rel)->builtin;
  } else if (IsFusionIndex(rel) && rel->rd_rel->relam != BTREE_AM_OID) {
    rel->rd_rel->relam = BTREE_AM_OID;
    // The planner asks a btree for its height, which is here before it is read from a file. Both go
    // with the next invalidation. What else the planner would do with a btree: DescribeIndexes.
    auto* meta = static_cast<BTMetaPageData*>(
        MemoryContextAllocZero(rel->rd_indexcxt, sizeof(BTMetaPageData)));
    meta->btm_magic = BTREE_MAGIC;
    meta->btm_version = BTREE_VERSION;
    meta->btm_root = BTREE_METAPAGE + 1;
    meta->btm_fastroot = BTREE_METAPAGE + 1;
    rel->rd_amcache = meta;
  }
  RelationClose(rel);
}

void ShowPartitionsAsBtree(Oid table) {
  if (!OidIsValid(table)) {
    return;
  }
  ListCell* cell;
  foreach (cell, find_all_inheritors(table, NoLock, nullptr)) {
    ShowTableAsBtree(lfirst_oid(cell));
  }
}

void ShowIndexesAsBtree(Node* statement) {
  if (Memory() == nullptr || !IsTransactionState()) {
    return;
  }
  if (IsA(statement, AlterTableStmt)) {
    AcceptInvalidationMessages();
    ShowForAlterTable(castNode(AlterTableStmt, statement));
  } else if (IsA(statement, IndexStmt)) {
    const RangeVar* name = castNode(IndexStmt, statement)->relation;
    if (get_rel_relkind(NumberOf(name)) == RELKIND_PARTITIONED_TABLE) {
      ShowForNewIndex(name, ShareLock);
    }
  } else if (RefreshesBesideReaders(statement)) {
    AcceptInvalidationMessages();
    Oid view = NumberOf(castNode(RefreshMatViewStmt, statement)->relation);
    if (IsFusionRelation(view)) {
      LockEarly(view, ExclusiveLock, NoLock);
      ShowTableAsBtree(view);
    }
  }
}

void RefuseConversionToView(const RuleStmt* statement) {
  Oid table = statement->event == CMD_SELECT ? NumberOf(statement->relation) : InvalidOid;
  if (IsFusionRelation(table) && get_rel_relkind(table) == RELKIND_RELATION) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("cannot convert fusion table \"%s\" to a view", get_rel_name(table)),
                    errhint("Drop the table and use CREATE VIEW.")));
  }
}

bool RefreshesBesideReaders(Node* statement) {
  return Memory() != nullptr && IsA(statement, RefreshMatViewStmt) &&
         castNode(RefreshMatViewStmt, statement)->concurrent;
}

bool SetRefreshing(bool refreshing) {
  return std::exchange(g_refreshing, refreshing);
}

bool IsRefreshing() {
  return g_refreshing;
}

bool RebuildsIndexes(Node* statement) {
  if (Memory() == nullptr || !IsA(statement, AlterTableStmt)) {
    return false;
  }
  ListCell* cell;
  foreach (cell, castNode(AlterTableStmt, statement)->cmds) {
    if (lfirst_node(AlterTableCmd, cell)->subtype == AT_AlterColumnType) {
      return true;
    }
  }
  return false;
}

}  // namespace pgquorum::fusion::server
