#include "extension/sharding/table/ddl.h"

#include "extension/sharding/coordinator.h"
#include "extension/sharding/standby/revocation.h"
#include "extension/sharding/table/access_method.h"
#include "pgcommon/ask.h"

extern "C" {
#include "access/relation.h"
#include "catalog/namespace.h"
#include "commands/defrem.h"
#include "parser/parse_type.h"
#include "replication/logicalworker.h"
#include "storage/lmgr.h"
}

namespace pgquorum::sharding {
namespace {

const Node* g_altering = nullptr;  // the outermost ALTER TABLE or ALTER DOMAIN
int g_altering_level = 0;
bool g_nested = false;  // other statements have run inside it
// A statement about indexes that may commit several times.
const Node* g_indexing = nullptr;
bool g_concurrently = false;
Oid g_rewriting = InvalidOid;  // its chunks keep the old columns until the rows are copied
bool g_rewritten = false;
int64 g_copied_rows = 0;
Stopwatch g_since_report;

void CallInternal(const char* function, Oid argument) {
  pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.%s('%u')", function, argument));
}

bool HoldsDdlLock(Oid relation) {
  LOCKTAG tag;
  SET_LOCKTAG_RELATION(tag, MyDatabaseId, relation);
  for (LOCKMODE mode = ShareUpdateExclusiveLock; mode <= AccessExclusiveLock; ++mode) {
    if (compat::HoldsLock(tag, mode)) {
      return true;
    }
  }
  return false;
}

// False until ALTER EXTENSION UPDATE from release 0.2.0.
bool HasCurrentObjects() {
  return OidIsValid(InternalTable("shard_partitioned"));
}

void CallForLocked(const char* function, const List* relations) {
  for (int i = 0; i < list_length(relations); ++i) {
    if (const Oid relation = list_nth_oid(relations, i);
        relation != g_rewriting && HoldsDdlLock(relation)) {
      CallInternal(function, relation);
    }
  }
}

void SyncTables(bool concurrently) {
  CommandCounterIncrement();
  g_rewritten = false;
  CallForLocked(concurrently ? "sync_indexes" : "sync_chunks", DistributedRelations());
}

// For a statement that concerns tables that it need not lock.
void CheckAllTables() {
  const List* relations = list_concat(DistributedRelations(), PartitionedRelations());
  for (int i = 0; i < list_length(relations); ++i) {
    CallInternal("check_distributable", list_nth_oid(relations, i));
  }
}

const AlterTableCmd* FindSubcommand(Node* statement, AlterTableType type) {
  for (const AlterTableCmd* command : Each<AlterTableCmd>(
           IsA(statement, AlterTableStmt) ? castNode(AlterTableStmt, statement)->cmds : NIL)) {
    if (command->subtype == type) {
      return command;
    }
  }
  return nullptr;
}

bool IsConcurrent(Node* statement) {
  bool concurrent = (IsA(statement, IndexStmt) && castNode(IndexStmt, statement)->concurrent) ||
                    (IsA(statement, DropStmt) && castNode(DropStmt, statement)->concurrent);
  for (DefElem* option : Each<DefElem>(
           IsA(statement, ReindexStmt) ? castNode(ReindexStmt, statement)->params : NIL)) {
    concurrent = strcmp(option->defname, "concurrently") == 0 ? defGetBoolean(option) : concurrent;
  }
  return concurrent;
}

// A null name stands for a schema or database.
void RefuseConcurrently(const RangeVar* name) {
  const Oid relation = name == nullptr ? InvalidOid : RangeVarGetRelid(name, NoLock, true);
  if (name == nullptr ? HasTables()
                      : FindTable(relation) || FindTable(IndexGetRelation(relation, true))) {
    Unsupported("cannot build an index of a distributed table concurrently",
                "Run ALTER EXTENSION pgquorum UPDATE first.");
  }
}

// The groups hold these values in a format that has labels and column types.
void RefuseChangeOfStoredType(Node* statement) {
  Oid type = InvalidOid;
  if (IsA(statement, AlterEnumStmt) && castNode(AlterEnumStmt, statement)->oldVal != nullptr) {
    type = typenameTypeId(nullptr,
                          makeTypeNameFromNameList(castNode(AlterEnumStmt, statement)->typeName));
  } else if (IsA(statement, AlterTableStmt)) {
    for (const AlterTableCmd* command :
         Each<AlterTableCmd>(castNode(AlterTableStmt, statement)->cmds)) {
      if (command->subtype == AT_AddColumn || command->subtype == AT_DropColumn) {
        type = get_rel_type_id(
            RangeVarGetRelid(castNode(AlterTableStmt, statement)->relation, NoLock, true));
      }
    }
  }
  if (OidIsValid(type)) {
    CallInternal("refuse_change_of_stored_type", type);
  }
}

void SyncAfter(Node* statement) {
  CommandCounterIncrement();
  RefuseChangeOfStoredType(statement);
  const AlterTableCmd* method = FindSubcommand(statement, AT_SetAccessMethod);
  if (method != nullptr && list_length(castNode(AlterTableStmt, statement)->cmds) == 1 &&
      !g_nested) {
    // Partitions are distributed one by one, while all are locked.
    g_rewritten = false;
    if (const Oid relation =
            RangeVarGetRelid(castNode(AlterTableStmt, statement)->relation, NoLock, true);
        FindTable(relation)) {
      CallInternal("sync_chunks", relation);
    }
  } else {
    SyncTables(statement == g_indexing && g_concurrently);
    CallForLocked("sync_partitions", PartitionedRelations());
  }
  if (FindSubcommand(statement, AT_AttachPartition) != nullptr && HasCurrentObjects()) {
    pg::AskAsSuperuser("SELECT pgquorum_internal.check_partitions()");
  }
  if (IsA(statement, CreatePublicationStmt) || IsA(statement, AlterPublicationStmt) ||
      (method != nullptr && (method->name == nullptr || strcmp(method->name, "fusion") == 0))) {
    CheckAllTables();
  }
}

[[noreturn]] void RefuseWithoutChunks(Relation relation) {
  Unsupported(psprintf("\"%s\" has no distribution key", RelationGetRelationName(relation)),
              "Call system.distribute_table() on an ordinary table.");
}

}  // namespace

Table TableOf(Relation relation) {
  Preloaded();
  if (IsLogicalWorker()) {
    Unsupported("a subscription cannot write to a distributed table",
                "Subscribe with an ordinary table.");
  }
  if (OidIsValid(relation->rd_rel->relrewrite) && !FindTable(relation->rd_id)) {
    CallInternal("begin_rewrite", relation->rd_id);
  }
  const std::optional<Table> table = FindTable(relation->rd_id);
  if (!table) {
    RefuseWithoutChunks(relation);
  }
  return *table;
}

Table TableToScan(Relation relation) {
  if (g_altering != nullptr && relation->rd_id != g_rewriting && HoldsDdlLock(relation->rd_id)) {
    CallInternal("sync_chunks", relation->rd_id);
  }
  return TableOf(relation);
}

bool ValidatesRows() {
  return g_altering != nullptr;
}

void BeforeDdl(Node* statement) {
  const bool concurrent = IsConcurrent(statement);
  if (concurrent && !HasCurrentObjects()) {
    if (!IsA(statement, DropStmt)) {
      RefuseConcurrently(IsA(statement, IndexStmt) ? castNode(IndexStmt, statement)->relation
                                                   : castNode(ReindexStmt, statement)->relation);
    }
  } else if ((concurrent || IsA(statement, ReindexStmt)) && g_indexing == nullptr &&
             !IsSubTransaction()) {
    g_indexing = statement;
    g_concurrently = concurrent;
  }
  g_nested = g_altering != nullptr;
  if (g_altering == nullptr &&
      (IsA(statement, AlterTableStmt) || IsA(statement, AlterDomainStmt))) {
    g_altering = statement;
    g_altering_level = GetCurrentTransactionNestLevel();
  }
}

void AfterDdl(Node* statement) {
  g_altering = g_altering == statement ? nullptr : g_altering;
  // An event trigger's statements must not send half a change.
  if (g_altering == nullptr && (HasTables() || PartitionedRelations() != NIL)) {
    SyncAfter(statement);
  }
  g_indexing = g_indexing == statement ? nullptr : g_indexing;
}

void SyncRewrittenTables() {
  if (g_rewritten || g_indexing != nullptr) {
    SyncTables(g_indexing != nullptr && g_concurrently);
  }
}

void AbortDdl() {
  g_indexing = IsSubTransaction() ? g_indexing : nullptr;
  if (GetCurrentTransactionNestLevel() <= Max(g_altering_level, 1)) {
    g_altering = nullptr;
    g_rewriting = InvalidOid;
    g_rewritten = false;
  }
}

void OnNewStorage(Relation relation) {
  if (IsBinaryUpgrade) {
    return;
  }
  BeginCatalogChange();
  if (FindTable(relation->rd_id)) {
    return CallInternal("truncate_chunks", relation->rd_id);
  }
  // relrewrite is not set yet.
  constexpr std::string_view kTransient = "pg_temp_";
  const std::string_view name = RelationGetRelationName(relation);
  const Oid original =
      name.starts_with(kTransient) ? atooid(name.data() + kTransient.size()) : InvalidOid;
  if (!FindTable(original) || !HoldsDdlLock(original)) {
    RefuseWithoutChunks(relation);
  }
  g_rewriting = original;
  g_copied_rows = 0;
  g_since_report.Start();
}

void ReportRewrite() {
  if (++g_copied_rows % 1000 == 0 && g_since_report.Lap(10'000)) {
    ereport(NOTICE, (errmsg("copied " INT64_FORMAT " rows of \"%s\" to the shard groups",
                            g_copied_rows, get_rel_name(g_rewriting))));
  }
}

void FinishRewrite(Relation relation) {
  TableOf(relation);
  CallInternal("finish_rewrite", relation->rd_id);
  g_rewriting = InvalidOid;
  g_rewritten = true;
}

void RefuseSystemColumns() {
  Unsupported("distributed tables have no system column but tableoid",
              "Identify rows by their primary key.");
}

}  // namespace pgquorum::sharding
