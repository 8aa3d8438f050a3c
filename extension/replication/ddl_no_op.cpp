#include "extension/replication/ddl_no_op.h"

extern "C" {
#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_enum.h"
#include "commands/defrem.h"
#include "commands/policy.h"
#include "commands/trigger.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "parser/parse_type.h"
#include "rewrite/rewriteSupport.h"
#include "utils/lsyscache.h"
#include "utils/resowner.h"
#include "utils/syscache.h"
}

#include "pgcommon/ask.h"
#include "pgcommon/guard.h"
#include "pgcommon/internal_function.h"

namespace pgquorum::replication::server::schema_changes {

namespace {

// Whether the innermost utility statement is that of RunWithoutEffect().
bool g_expects_no_effect = false;

bool RelationExists(const RangeVar* name) {
  return OidIsValid(get_relname_relid(name->relname, RangeVarGetCreationNamespace(name)));
}

bool HasUnreachableSite() {
  return OidIsValid(pg::FindInternalFunction("unreachable_site", 0)) &&
         pg::AskAsSuperuser("SELECT pgquorum_internal.unreachable_site()") != nullptr;
}

// A concurrent build may have failed at another site, where a second attempt completes it.
bool IndexExists(const IndexStmt* index) {
  if (index->concurrent && !index->unique && !HasUnreachableSite()) {
    return false;
  }
  const Oid table = RangeVarGetRelid(index->relation, NoLock, true);
  return OidIsValid(get_relname_relid(index->idxname, get_rel_namespace(table)));
}

bool IsDone(Oid table, const AlterTableCmd* command) {
  switch (command->subtype) {
    case AT_AddColumn:
      return get_attnum(table, castNode(ColumnDef, command->def)->colname) != InvalidAttrNumber;
    case AT_DropColumn:
      return get_attnum(table, command->name) == InvalidAttrNumber;
    case AT_DropConstraint:
      return !OidIsValid(get_relation_constraint_oid(table, command->name, true));
    default:
      return false;
  }
}

bool IsSkippedSubcommand(Oid table, const AlterTableCmd* command) {
  return command->missing_ok && IsDone(table, command);
}

bool AllSubcommands(const AlterTableStmt* alter, bool (*holds)(Oid, const AlterTableCmd*)) {
  const Oid table = RangeVarGetRelid(alter->relation, NoLock, true);
  ListCell* cell = nullptr;
  foreach (cell, alter->cmds) {
    if (!holds(table, lfirst_node(AlterTableCmd, cell))) {
      return false;
    }
  }
  return true;
}

// Other objects that are missing add nothing to a statement's Scope.
bool DropsMissingPart(const DropStmt* drop) {
  const ObjectType type = drop->removeType;
  if (!drop->missing_ok ||
      (type != OBJECT_TRIGGER && type != OBJECT_POLICY && type != OBJECT_RULE)) {
    return false;
  }
  List* names = list_copy(linitial_node(List, drop->objects));  // the grammar allows one
  const char* name = strVal(llast(names));
  const Oid table =
      RangeVarGetRelid(makeRangeVarFromNameList(list_delete_last(names)), NoLock, true);
  return !OidIsValid(type == OBJECT_TRIGGER  ? get_trigger_oid(table, name, true)
                     : type == OBJECT_POLICY ? get_relation_policy_oid(table, name, true)
                                             : get_rewrite_oid(table, name, true));
}

Oid TypeNamed(List* name) {
  return LookupTypeNameOid(nullptr, makeTypeNameFromNameList(name), true);
}

bool LabelExists(const AlterEnumStmt* alter) {
  return SearchSysCacheExists2(ENUMTYPOIDNAME, ObjectIdGetDatum(TypeNamed(alter->typeName)),
                               CStringGetDatum(alter->newVal));
}

bool DropsMissingConstraint(const AlterDomainStmt* alter) {
  return alter->missing_ok &&
         !OidIsValid(get_domain_constraint_oid(TypeNamed(alter->typeName), alter->name, true));
}

// Not one that is only found further along the search path.
List* WithCreationSchema(List* name) {
  char* last = nullptr;
  char* schema = get_namespace_name(QualifiedNameGetCreationNamespace(name, &last));
  return list_make2(makeString(schema), makeString(last));
}

template <typename Work>
void RunAndUndo(Work work) {
  MemoryContext memory = CurrentMemoryContext;
  ResourceOwner owner = CurrentResourceOwner;
  BeginInternalSubTransaction(nullptr);
  MemoryContextSwitchTo(memory);
  pg::Finally(work, [&] {
    MemoryContextSwitchTo(memory);
    RollbackAndReleaseCurrentSubTransaction();
    MemoryContextSwitchTo(memory);
    CurrentResourceOwner = owner;
  });
}

bool MaySubcommandBeTried(Oid table, const AlterTableCmd* command) {
  switch (command->subtype) {
    case AT_ChangeOwner:
    case AT_ColumnDefault:
    case AT_DisableRowSecurity:
    case AT_DropNotNull:
    case AT_EnableRowSecurity:
    case AT_ForceRowSecurity:
    case AT_NoForceRowSecurity:
      return true;
    case AT_SetNotNull: {  // or it would scan the table
      HeapTuple column = SearchSysCacheCopyAttName(table, command->name);
      return column != nullptr &&
             reinterpret_cast<Form_pg_attribute>(GETSTRUCT(column))->attnotnull;
    }
    case AT_AddConstraint: {
      const char* name = castNode(Constraint, command->def)->conname;
      return name != nullptr && OidIsValid(get_relation_constraint_oid(table, name, true));
    }
    default:
      return IsDone(table, command);
  }
}

// It takes little time, and catalog_digest() sees all that it can change. Or it fails because its
// object exists, which applications catch.
bool MayBeTried(Node* statement) {
  switch (nodeTag(statement)) {
    case T_AlterTableStmt:
      return AllSubcommands(castNode(AlterTableStmt, statement), MaySubcommandBeTried);
    case T_IndexStmt: {
      const auto* index = castNode(IndexStmt, statement);
      return !index->concurrent && index->idxname != nullptr && IndexExists(index);
    }
    case T_CreateStmt:
      return RelationExists(castNode(CreateStmt, statement)->relation);
    case T_CreateSeqStmt:
      return RelationExists(castNode(CreateSeqStmt, statement)->sequence);
    case T_AlterDefaultPrivilegesStmt:
    case T_CommentStmt:
    case T_CompositeTypeStmt:
    case T_CreateDomainStmt:
    case T_CreateEnumStmt:
    case T_CreateFunctionStmt:
    case T_CreatePolicyStmt:
    case T_CreateTrigStmt:
    case T_GrantStmt:
    case T_RuleStmt:
    case T_ViewStmt:
      return true;
    default:
      return false;
  }
}

const char* CatalogDigest() {
  return pg::AskAsSuperuser("SELECT pgquorum_internal.catalog_digest()");
}

}  // namespace

bool WillBeSkipped(Node* statement) {
  switch (nodeTag(statement)) {
    case T_CreateStmt:
    case T_CreateForeignTableStmt: {  // begins with a CreateStmt
      const auto* create = reinterpret_cast<const CreateStmt*>(statement);
      return create->if_not_exists && RelationExists(create->relation);
    }
    case T_CreateTableAsStmt: {
      const auto* create = castNode(CreateTableAsStmt, statement);
      return create->if_not_exists && RelationExists(create->into->rel);
    }
    case T_CreateSeqStmt: {
      const auto* create = castNode(CreateSeqStmt, statement);
      return create->if_not_exists && RelationExists(create->sequence);
    }
    case T_IndexStmt:
      return castNode(IndexStmt, statement)->if_not_exists &&
             IndexExists(castNode(IndexStmt, statement));
    case T_CreateStatsStmt: {
      const auto* create = castNode(CreateStatsStmt, statement);
      return create->if_not_exists &&
             OidIsValid(get_statistics_object_oid(WithCreationSchema(create->defnames), true));
    }
    case T_DefineStmt: {
      const auto* define = castNode(DefineStmt, statement);
      return define->kind == OBJECT_COLLATION && define->if_not_exists &&
             OidIsValid(get_collation_oid(WithCreationSchema(define->defnames), true));
    }
    case T_AlterTableStmt:
      return AllSubcommands(castNode(AlterTableStmt, statement), IsSkippedSubcommand);
    case T_AlterEnumStmt:
      return castNode(AlterEnumStmt, statement)->skipIfNewValExists &&
             LabelExists(castNode(AlterEnumStmt, statement));
    case T_AlterDomainStmt:
      return DropsMissingConstraint(castNode(AlterDomainStmt, statement));
    case T_DropStmt:
      return DropsMissingPart(castNode(DropStmt, statement));
    default:
      return false;
  }
}

void RunWithoutEffect(const pg::UtilityCall& call, hooks::RunUtility execute, const Scope& scope) {
  auto run = [&] {
    g_expects_no_effect = true;
    pg::Finally([&] { execute(call); }, [] { g_expects_no_effect = false; });
  };
  // The statement's locks would stop apply workers, for which a later schema change has to wait.
  if ((scope.exclusive != NIL || scope.blocked != NIL) &&
      IsInTransactionBlock(call.context == PROCESS_UTILITY_TOPLEVEL)) {
    RunAndUndo(run);
  } else {
    run();
  }
}

void RunUnchecked(const pg::UtilityCall& call, hooks::RunUtility execute) {
  g_expects_no_effect = false;
  pg::Finally([&] { hooks::replicated_ddl::Run(call, execute); },
              [] { g_expects_no_effect = true; });
}

bool ExpectsNoEffect() {
  return g_expects_no_effect;
}

void CheckObjectAccess(ObjectAccessType access, Oid /*catalog*/, Oid /*object*/, int /*part*/) {
  if (g_expects_no_effect && (access == OAT_POST_CREATE || access == OAT_DROP)) {
    ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                    errmsg("could not serialize access due to a concurrent schema change"),
                    errdetail("The statement had nothing to do when it began."),
                    errhint("Try the transaction again.")));
  }
}

bool RepeatsWhatIsThere(const pg::UtilityCall& call, hooks::RunUtility execute) {
  if (!MayBeTried(call.statement->utilityStmt) || !HasUnreachableSite()) {
    return false;
  }
  pg::UtilityCall trial = call;
  trial.statement = static_cast<PlannedStmt*>(copyObjectImpl(call.statement));
  const char* before = CatalogDigest();
  bool same = false;
  RunAndUndo([&] {
    execute(trial);
    CommandCounterIncrement();
    same = strcmp(CatalogDigest(), before) == 0;
  });
  return same;
}

}  // namespace pgquorum::replication::server::schema_changes
