#include "extension/replication/replicated_ddl.h"

extern "C" {
#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_event_trigger.h"
#include "catalog/pg_index.h"
#include "commands/extension.h"
#include "commands/trigger.h"
#include "miscadmin.h"
#include "nodes/parsenodes.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
}

#include "extension/replication/clean_restore.h"
#include "extension/replication/ddl_classes.h"
#include "extension/replication/ddl_no_op.h"
#include "extension/replication/ddl_scope.h"
#include "extension/replication/ddl_special_cases.h"
#include "extension/replication/ddl_targets.h"
#include "extension/replication/invalid_index.h"
#include "extension/replication/schema_change.h"
#include "pgcommon/ask.h"
#include "pgcommon/compat.h"
#include "pgcommon/guard_trigger.h"

namespace pgquorum::hooks::replicated_ddl {

using namespace replication::server::schema_changes;  // lint: allow(using) the steps of this file

namespace {

// Outside of replicated schemas, what each site decides for itself (storage, triggers, owners,
// partitions) stays there.
bool Defines(const AlterTableStmt* statement) {
  ListCell* cell = nullptr;
  foreach (cell, statement->cmds) {
    if (ClassOf(lfirst_node(AlterTableCmd, cell)->subtype) == DdlClass::kTables) {
      return true;
    }
  }
  return false;
}

// What its owner changes at all sites. Partitions are each site's own, and others than the owner
// are refused by the server itself.
Oid Shared(Oid table) {
  bool shared = OidIsValid(table) && !get_rel_relispartition(table) && IsReplicated(table) &&
                compat::OwnsRelation(table);
  return shared ? table : InvalidOid;
}

Oid Shared(const RangeVar* name) {
  return Shared(RangeVarGetRelid(name, NoLock, true));
}

Oid SharedInSchema(const char* name) {
  Oid schema = get_namespace_oid(name, true);
  if (!OidIsValid(schema) || !pg::IsInstalled() || !compat::OwnsSchema(schema)) {
    return InvalidOid;
  }
  const char* table =
      pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.replicated_in(%u)", schema));
  return table == nullptr ? InvalidOid : atooid(table);
}

// Rows under way bear the table's name.
Oid Moved(const Node* node) {
  if (IsA(node, RenameStmt)) {
    const auto* rename = reinterpret_cast<const RenameStmt*>(node);
    if (rename->renameType == OBJECT_SCHEMA) {
      return SharedInSchema(rename->subname);
    }
    // ALTER INDEX renames a table too.
    return rename->renameType == OBJECT_TABLE || rename->renameType == OBJECT_INDEX
               ? Shared(rename->relation)
               : InvalidOid;
  }
  if (IsA(node, AlterObjectSchemaStmt)) {
    const auto* move = reinterpret_cast<const AlterObjectSchemaStmt*>(node);
    return move->objectType == OBJECT_TABLE ? Shared(move->relation) : InvalidOid;
  }
  return InvalidOid;
}

// A unique index decides which rows a table has, so all sites have the same. `by_itself`: the
// statement can run in a transaction, and is about nothing else.
Oid OfUniqueIndex(Oid table, bool by_itself) {
  if (OidIsValid(table) && !by_itself) {
    ereport(
        ERROR,
        (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
         errmsg("a unique index of replicated table \"%s\" must be created or dropped at all sites",
                get_rel_name(table)),
         errdetail("Use a separate statement for the index, without CONCURRENTLY or ONLY."),
         errhint("Or SET pgquorum.replicate_ddl = off, and run it at every site.")));
  }
  return table;
}

Oid SharedWithUniqueIndex(const RangeVar* name) {
  HeapTuple tuple =
      SearchSysCache1(INDEXRELID, ObjectIdGetDatum(RangeVarGetRelid(name, NoLock, true)));
  if (tuple == nullptr) {
    return InvalidOid;
  }
  const auto* index = reinterpret_cast<Form_pg_index>(GETSTRUCT(tuple));
  Oid table = index->indisunique && index->indisvalid ? index->indrelid : InvalidOid;
  ReleaseSysCache(tuple);
  return Shared(table);
}

Oid LosesUniqueIndex(const DropStmt* statement) {
  ListCell* cell = nullptr;
  foreach (cell, statement->objects) {
    if (Oid table = SharedWithUniqueIndex(makeRangeVarFromNameList(lfirst_node(List, cell)))) {
      return OfUniqueIndex(table, !statement->concurrent && list_length(statement->objects) == 1);
    }
  }
  return InvalidOid;
}

// A change of a table's columns or constraints reaches its children.
Oid SharedOrChild(const RangeVar* name) {
  Oid table = Shared(name);
  ListCell* cell = nullptr;
  foreach (cell, OidIsValid(table) ? NIL : Inheritors(name)) {
    table = OidIsValid(table) ? table : Shared(lfirst_oid(cell));
  }
  return table;
}

// Later statements find a column, a constraint or a unique index by its name at every site.
Oid HasRenamedPart(const RenameStmt* rename) {
  switch (rename->renameType) {
    case OBJECT_COLUMN:
    case OBJECT_ATTRIBUTE:  // the server also takes ALTER TYPE for a table's column
    case OBJECT_TABCONSTRAINT:
      return SharedOrChild(rename->relation);
    case OBJECT_INDEX:
    case OBJECT_TABLE:
      return SharedWithUniqueIndex(rename->relation);
    default:
      return InvalidOid;
  }
}

// The replicated table whose definition a statement changes.
Oid Changed(const Node* node) {
  switch (nodeTag(node)) {
    case T_AlterTableStmt: {
      const auto* alter = reinterpret_cast<const AlterTableStmt*>(node);
      return alter->objtype == OBJECT_TABLE && Defines(alter) ? SharedOrChild(alter->relation)
                                                              : InvalidOid;
    }
    case T_RenameStmt:
      return HasRenamedPart(reinterpret_cast<const RenameStmt*>(node));
    case T_IndexStmt: {
      const auto* index = reinterpret_cast<const IndexStmt*>(node);
      const Oid table = index->unique ? Shared(index->relation) : InvalidOid;
      // Attaching the partitions' indexes is local, and would make it the key at one site.
      const bool in_steps =
          !index->relation->inh && get_rel_relkind(table) == RELKIND_PARTITIONED_TABLE;
      return OfUniqueIndex(table, !index->concurrent && !in_steps);
    }
    case T_DropStmt: {
      const auto* drop = reinterpret_cast<const DropStmt*>(node);
      return drop->removeType == OBJECT_INDEX ? LosesUniqueIndex(drop) : InvalidOid;
    }
    default:
      return InvalidOid;
  }
}

bool IsOn() {
  const char* value = GetConfigOption("pgquorum.replicate_ddl", true, false);
  return value != nullptr && strcmp(value, "on") == 0;
}

bool IsDisabled(const char* event_trigger) {
  HeapTuple tuple = SearchSysCache1(EVENTTRIGGERNAME, CStringGetDatum(event_trigger));
  if (!HeapTupleIsValid(tuple)) {
    return false;  // an older release's objects
  }
  const char mode = reinterpret_cast<Form_pg_event_trigger>(GETSTRUCT(tuple))->evtenabled;
  ReleaseSysCache(tuple);
  return mode == TRIGGER_DISABLED || mode == TRIGGER_FIRES_ON_REPLICA;
}

// Statements on event triggers fire none, so a broken one can still be removed, and ours enabled.
void RequireEventTriggers(Node* node) {
  if (!command_tag_event_trigger_ok(CreateCommandTag(node))) {
    return;
  }
  if (compat::IsSwitchedOff("event_triggers")) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("cannot change the schema of a site while event_triggers is off"),
                    errdetail("Event triggers keep the sites' tables alike."),
                    errhint("SET event_triggers = on, and disable single ones with ALTER EVENT "
                            "TRIGGER.")));
  }
  for (const char* name : {"pgquorum_drops", "pgquorum_rewrites", "pgquorum_partitions",
                           "pgquorum_sequences", "pgquorum_guards"}) {
    if (IsDisabled(name)) {
      ereport(ERROR,
              (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
               errmsg("cannot change the schema of a site while event trigger \"%s\" is disabled",
                      name),
               errdetail("Event triggers keep the sites' tables alike."),
               errhint("Run ALTER EVENT TRIGGER %s ENABLE%s.", name,
                       strcmp(name, "pgquorum_guards") == 0 ? "" : " ALWAYS")));
    }
  }
}

[[noreturn]] void RefuseRename(Oid table) {
  ereport(
      ERROR,
      (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
       errmsg("cannot rename replicated table \"%s\" or change its schema", get_rel_name(table)),
       errhint("Take it out of the group with system.remove_replicated_table(), rename it at "
               "every site and add it again.")));
  pg_unreachable();
}

// With the SQL functions of release 0.1.0, until ALTER EXTENSION UPDATE.
void RunBeforeUpdate(const pg::UtilityCall& call, RunUtility execute) {
  if (Oid moved = Moved(call.statement->utilityStmt)) {
    RefuseRename(moved);
  }
  Oid table = Changed(call.statement->utilityStmt);
  if (!OidIsValid(table)) {
    execute(call);
    return;
  }
  if (GetCurrentTransactionNestLevel() > 1) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("the definition of replicated table \"%s\" cannot be changed after a "
                           "savepoint or in an exception block",
                           get_rel_name(table)),
                    errhint("Run the statement in the top-level transaction.")));
  }
  const char* begun = pg::AskAsSuperuser(psprintf(
      "SELECT pgquorum_internal.begin_ddl(%u, %s, %s, %s)", table, quote_literal_cstr(TextOf(call)),
      quote_literal_cstr(GetUserNameFromId(GetUserId(), false)),
      quote_literal_cstr(GetConfigOption("search_path", false, false))));
  execute(call);
  if (begun != nullptr) {
    CommandCounterIncrement();
    pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.end_ddl(%s)", quote_literal_cstr(begun)));
  }
}

// A migration that adds a table beside replicated ones probably expects it to be replicated too.
void NoticeLocalTable(const Node* node) {
  const RangeVar* name = nullptr;
  if (IsA(node, CreateStmt) && reinterpret_cast<const CreateStmt*>(node)->partbound == nullptr) {
    name = reinterpret_cast<const CreateStmt*>(node)->relation;
  } else if (IsA(node, CreateTableAsStmt)) {
    name = reinterpret_cast<const CreateTableAsStmt*>(node)->into->rel;
  }
  if (name == nullptr || name->relpersistence != RELPERSISTENCE_PERMANENT) {
    return;
  }
  Oid schema = RangeVarGetCreationNamespace(name);
  if (!OidIsValid(get_relname_relid(name->relname, schema)) &&
      pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.replicated_in(%u)", schema))) {
    ereport(
        NOTICE,
        (errmsg("\"%s\" is created at this site only", name->relname),
         errdetail("Schema \"%s\" has replicated tables, but is not replicated itself.",
                   get_namespace_name(schema)),
         errhint("After system.add_replicated_schema(), new tables are created at all sites.")));
  }
}

void RunAtThisSite(const pg::UtilityCall& call, RunUtility execute, const Scope& scope) {
  // The statement may drop the table, or end the transaction with its memory.
  NameData table = {};
  if (const char* name = get_rel_name(scope.table)) {
    namestrcpy(&table, name);
  }
  NoticeLocalTable(call.statement->utilityStmt);
  MarkClusteredPartitions(call);
  RebuildsIndexes(call.statement->utilityStmt) ? RunRebuild(call, execute) : execute(call);
  if (NameStr(table)[0] != '\0') {
    ereport(NOTICE,
            (errmsg("replicated table \"%s\" is changed at this site only", NameStr(table)),
             errdetail("Outside of replicated schemas, sites share only a table's name, columns, "
                       "constraints and unique indexes."),
             errhint("Run the statement at every site that needs it.")));
  }
}

void RunWhereItApplies(const pg::UtilityCall& call, RunUtility execute, DdlClass decision) {
  Node* node = call.statement->utilityStmt;
  const Scope scope = ScopeOf(node);
  const bool may_be_shared = scope.shared || OidIsValid(scope.table);
  if (may_be_shared ? WillBeSkipped(node) : !scope.local) {
    RunWithoutEffect(call, execute, scope);
  } else if (scope.shared) {
    if (!RepeatsWhatIsThere(call, execute)) {
      ReplicateNewSchema(node);
      RunAtAllSites(WithoutTemporaryNames(call), execute, scope, ChangeKind::kObject);
    }
  } else if (Oid moved = Moved(node); OidIsValid(moved)) {
    if (moved != scope.table) {
      RefuseRename(moved);  // with its schema
    }
    RunAtAllSites(call, execute, scope, ChangeKind::kObject);
  } else if (decision == DdlClass::kTables && OidIsValid(Changed(node))) {
    if (!RepeatsWhatIsThere(call, execute)) {
      RunAtAllSites(call, execute, scope, ChangeKind::kTable);
    }
  } else {
    RunAtThisSite(call, execute, scope);
  }
}

// Statements that take no snapshot, such as SET and LOCK, must not get one here.
bool MayChangeSchema(Node* node) {
  return !IsA(node, ExecuteStmt) && !IsA(node, PrepareStmt) &&
         GetCommandLogLevel(node) == LOGSTMT_DDL;
}

}  // namespace

bool IsReplicated(Oid table) {
  return OidIsValid(get_trigger_oid(table, replication::kGuardTrigger, true)) && pg::IsInstalled();
}

void Run(const pg::UtilityCall& call, RunUtility execute) {
  Node* node = call.statement->utilityStmt;
  if (IsA(node, VariableSetStmt) && IsOn()) {
    RefuseRestOfCleanRestore();
  }
  if (ExpectsNoEffect() && call.context != PROCESS_UTILITY_SUBCOMMAND) {
    RunUnchecked(call, execute);
    return;
  }
  if (RebuildsIndexes(node) && !MayChangeSchema(node) && IsOn()) {
    RunRebuild(call, execute);
    return;
  }
  if (call.context == PROCESS_UTILITY_SUBCOMMAND || creating_extension || !MayChangeSchema(node) ||
      !IsInGroupFor(node)) {
    execute(call);
    return;
  }
  if (!IsOn()) {
    RunLocally(call, execute);
    return;
  }
  RefuseCleanRestore(node);
  RequireEventTriggers(node);
  const DdlClass decision = ClassOf(CreateCommandTag(node));
  if (!HasMigrationFunctions()) {
    RunBeforeUpdate(call, execute);
  } else if (decision == DdlClass::kSchemas || decision == DdlClass::kTables) {
    RunWhereItApplies(call, execute, decision);
  } else {
    if (decision == DdlClass::kRefused) {
      RefuseIfShared(node);
    }
    execute(call);
  }
}

}  // namespace pgquorum::hooks::replicated_ddl
