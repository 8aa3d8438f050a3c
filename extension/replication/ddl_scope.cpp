#include "extension/replication/ddl_scope.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_constraint.h"
#include "commands/defrem.h"
#include "commands/extension.h"
#include "commands/prepare.h"
#include "commands/tablecmds.h"
#include "nodes/parsenodes.h"
#include "parser/analyze.h"
#include "parser/parse_relation.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
}

#include "extension/replication/capture_trigger.h"
#include "extension/replication/ddl_targets.h"

namespace pgquorum::hooks::replicated_ddl {

namespace {

template <typename T>
T* As(void* node) {
  return static_cast<T*>(node);
}

[[noreturn]] void Refuse(const char* message, const char* hint) {
  ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED), errmsg_internal("%s", message),
                  errhint("%s", hint)));
  pg_unreachable();
}

// `element` is a new column, a new constraint or a LIKE clause.
void AddReferences(Scope& scope, Node* element) {
  if (IsA(element, ColumnDef)) {
    ListCell* cell = nullptr;
    foreach (cell, As<ColumnDef>(element)->constraints) {
      AddReferences(scope, As<Node>(lfirst(cell)));
    }
  } else if (IsA(element, Constraint) && As<Constraint>(element)->contype == CONSTR_FOREIGN) {
    AddLock(scope, As<Constraint>(element)->pktable, ShareRowExclusiveLock);
  }
}

void AddCreateTable(Scope& scope, const CreateStmt* create) {
  if (create->partbound == nullptr || create->relation->relpersistence == RELPERSISTENCE_TEMP) {
    AddNewRelation(scope, create->relation, create->if_not_exists);
  } else if (!create->if_not_exists ||
             !OidIsValid(RangeVarGetRelid(create->relation, NoLock, true))) {
    AddRelation(scope, As<RangeVar>(linitial(create->inhRelations)), AccessExclusiveLock);
    scope.locks_references = true;
  }
  ListCell* cell = nullptr;
  foreach (cell, create->tableElts) {
    AddReferences(scope, As<Node>(lfirst(cell)));
  }
}

// A view of a temporary relation is temporary without saying so.
void AddView(Scope& scope, const ViewStmt* view) {
  AddNewRelation(scope, view->view);
  if (scope.shared && OidIsValid(LookupExplicitNamespace("pg_temp", true))) {
    auto* raw = makeNode(RawStmt);
    raw->stmt = As<Node>(copyObjectImpl(view->query));
    scope.shared =
        !isQueryUsingTempRelation(parse_analyze_fixedparams(raw, "", nullptr, 0, nullptr));
  }
}

// What loads data at one site, or repairs its capture trigger.
bool IsLocalCommand(const AlterTableCmd* command) {
  switch (command->subtype) {
    case AT_EnableTrig:
    case AT_EnableAlwaysTrig:
    case AT_EnableReplicaTrig:
    case AT_DisableTrig:
      return capture_trigger::IsOurs(command->name);
    case AT_EnableTrigAll:
    case AT_DisableTrigAll:
    case AT_EnableTrigUser:
    case AT_DisableTrigUser:
    case AT_ReplicaIdentity:
      return true;
    default:
      return false;
  }
}

void AddPartitionCommand(Scope& scope, const AlterTableCmd* command) {
  const auto* partition = As<PartitionCmd>(command->def);
  if (partition->concurrent) {
    Refuse("a partition in a replicated schema cannot be detached concurrently",
           "Run DETACH PARTITION without CONCURRENTLY.");
  }
  Oid table = RangeVarGetRelid(partition->name, NoLock, true);
  if (command->subtype == AT_AttachPartition && ReplicatedRoot(table) == table) {
    scope.attached = table;
  }
  AddLock(scope, partition->name, AccessExclusiveLock);
  scope.locks_references = true;
}

// A partition's own foreign keys are part of the table's definition, which all sites share.
bool ChangesForeignKey(Oid table, const AlterTableCmd* command) {
  if (command->subtype == AT_AddConstraint) {
    return As<Constraint>(command->def)->contype == CONSTR_FOREIGN;
  }
  if (command->subtype == AT_AlterConstraint) {  // which may start or stop enforcing it
    return true;
  }
  Oid constraint = command->subtype == AT_DropConstraint
                       ? get_relation_constraint_oid(table, command->name, true)
                       : InvalidOid;
  HeapTuple row = SearchSysCache1(CONSTROID, ObjectIdGetDatum(constraint));
  if (row == nullptr) {
    return false;
  }
  bool foreign =
      reinterpret_cast<Form_pg_constraint>(GETSTRUCT(row))->contype == CONSTRAINT_FOREIGN;
  ReleaseSysCache(row);
  return foreign;
}

// The sites share the sequence of a replicated table, in whichever schema it is.
void AddAlterSequence(Scope& scope, const AlterSeqStmt* alter) {
  AddRelation(scope, alter->sequence, NoLock);
  if (scope.local && IsSpreadSequence(alter->sequence)) {
    scope = {.shared = true};
  }
}

void AddAlterTable(Scope& scope, const AlterTableStmt* alter) {
  bool all_local = true;
  ListCell* cell = nullptr;
  foreach (cell, alter->cmds) {
    all_local = all_local && IsLocalCommand(As<AlterTableCmd>(lfirst(cell)));
  }
  if (all_local) {
    return;
  }
  AddRelation(scope, alter->relation, AlterTableGetLockLevel(alter->cmds));
  Oid table = RangeVarGetRelid(alter->relation, NoLock, true);
  foreach (cell, alter->cmds) {
    const auto* command = As<AlterTableCmd>(lfirst(cell));
    AlterTableType type = command->subtype;
    // The subtype decides what `def` is, and which of its fields are set.
    if (type == AT_AddColumn || type == AT_AddConstraint) {
      AddReferences(scope, command->def);
    }
    scope.locks_references = scope.locks_references || type == AT_DropConstraint ||
                             type == AT_AlterConstraint || type == AT_DropColumn ||
                             type == AT_AlterColumnType;
    if (scope.shared && alter->objtype == OBJECT_TABLE &&
        (type == AT_AttachPartition || type == AT_DetachPartition)) {
      AddLock(scope, alter->relation, ShareRowExclusiveLock);
      AddPartitionCommand(scope, command);
    } else if (OidIsValid(scope.table) && scope.table != table &&
               ChangesForeignKey(table, command)) {
      scope.shared = true;
      scope.local = false;
    }
  }
}

void AddDrop(Scope& scope, const DropStmt* drop) {
  ObjectType type = drop->removeType;
  bool of_table = type == OBJECT_TABLE || type == OBJECT_INDEX || type == OBJECT_TRIGGER ||
                  type == OBJECT_RULE || type == OBJECT_POLICY;
  LOCKMODE lock = of_table || drop->behavior == DROP_CASCADE ? AccessExclusiveLock : NoLock;
  scope.drops = true;
  scope.locks_references = type == OBJECT_TABLE || drop->behavior == DROP_CASCADE;
  ListCell* cell = nullptr;
  foreach (cell, drop->objects) {
    auto* object = As<Node>(lfirst(cell));
    if (type == OBJECT_TRIGGER && capture_trigger::IsOurs(strVal(llast(As<List>(object))))) {
      continue;
    }
    AddObject(scope, type, object, lock);
    if (type == OBJECT_SCHEMA && scope.shared && lock != NoLock) {
      RefuseDropOfOwnSchema(strVal(object));
    }
    if (type == OBJECT_SEQUENCE && lock != NoLock) {  // takes defaults along
      AddDependents(scope, makeRangeVarFromNameList(As<List>(object)));
    }
  }
}

void AddRename(Scope& scope, const RenameStmt* rename) {
  if (rename->renameType == OBJECT_SCHEMA) {
    if (IsReplicatedSchema(rename->subname)) {
      Refuse("a replicated schema cannot be renamed",
             "Create the new schema at every site, add it with system.add_replicated_schema() and "
             "move the objects with SET SCHEMA.");
    }
  } else if (rename->relation != nullptr) {
    AddRelation(scope, rename->relation, AccessExclusiveLock);
  } else if (rename->object != nullptr) {
    AddObject(scope, rename->renameType, rename->object, NoLock);
  }
}

void AddRelationOrObject(Scope& scope, ObjectType type, const RangeVar* relation, Node* object,
                         LOCKMODE lock) {
  if (relation != nullptr) {
    AddRelation(scope, relation, lock);
  } else {
    AddObject(scope, type, object, NoLock);
  }
}

void AddSetSchema(Scope& scope, const AlterObjectSchemaStmt* move) {
  AddRelationOrObject(scope, move->objectType, move->relation, move->object, AccessExclusiveLock);
  if (scope.local && !OidIsValid(scope.table) && IsReplicatedSchema(move->newschema)) {
    Refuse("an object of one site cannot be moved into a replicated schema",
           "Create it in the replicated schema instead.");
  }
}

void AddGrant(Scope& scope, const GrantStmt* grant) {
  ObjectType type = grant->targtype == ACL_TARGET_OBJECT ? grant->objtype : OBJECT_SCHEMA;
  ListCell* cell = nullptr;
  foreach (cell, grant->objects) {
    AddObject(scope, type, As<Node>(lfirst(cell)), NoLock);
  }
}

// Where the server allows an option twice, the last one counts.
DefElem* Option(List* options, const char* name) {
  DefElem* last = nullptr;
  ListCell* cell = nullptr;
  foreach (cell, options) {
    if (strcmp(As<DefElem>(lfirst(cell))->defname, name) == 0) {
      last = As<DefElem>(lfirst(cell));
    }
  }
  return last;
}

// Without IN SCHEMA they hold for replicated schemas too.
void AddDefaultPrivileges(Scope& scope, const AlterDefaultPrivilegesStmt* alter) {
  const DefElem* schemas = Option(alter->options, "schemas");
  if (schemas == nullptr) {
    scope.shared = HasReplicatedSchema();
    return;
  }
  ListCell* cell = nullptr;
  foreach (cell, As<List>(schemas->arg)) {
    AddObject(scope, OBJECT_SCHEMA, As<Node>(lfirst(cell)), NoLock);
  }
}

void AddCreateExtension(Scope& scope, const CreateExtensionStmt* create) {
  if (OidIsValid(get_extension_oid(create->extname, true))) {
    return;
  }
  if (DefElem* schema = Option(create->options, "schema")) {
    AddSchema(scope, get_namespace_oid(defGetString(schema), true));
  } else if (List* path = fetch_search_path(false)) {
    AddSchema(scope, linitial_oid(path));
  }
}

// EXPLAIN ANALYZE creates the table without passing the utility hook.
void CheckExplain(const ExplainStmt* explain) {
  DefElem* analyze = Option(explain->options, "analyze");
  Node* inner = IsA(explain->query, Query) ? As<Query>(explain->query)->utilityStmt : nullptr;
  if (inner != nullptr && IsA(inner, ExecuteStmt)) {  // of a SELECT INTO
    const CachedPlanSource* prepared =
        FetchPreparedStatement(As<ExecuteStmt>(inner)->name, true)->plansource;
    auto* raw = As<RawStmt>(copyObjectImpl(prepared->raw_parse_tree));
    inner = parse_analyze_fixedparams(raw, prepared->query_string, prepared->param_types,
                                      prepared->num_params, nullptr)
                ->utilityStmt;
  }
  if (analyze != nullptr && inner != nullptr && defGetBoolean(analyze) && ScopeOf(inner).shared) {
    Refuse("EXPLAIN ANALYZE cannot create or refresh an object in a replicated schema",
           "Explain the query alone, or run the statement without EXPLAIN.");
  }
}

bool AddRelationStatement(Scope& scope, Node* node) {
  switch (nodeTag(node)) {
    case T_CreateStmt:
    case T_CreateForeignTableStmt:  // begins with a CreateStmt
      AddCreateTable(scope, As<CreateStmt>(node));
      break;
    case T_CreateTableAsStmt:
      AddNewRelation(scope, As<CreateTableAsStmt>(node)->into->rel,
                     As<CreateTableAsStmt>(node)->if_not_exists);
      break;
    case T_ViewStmt:
      AddView(scope, As<ViewStmt>(node));
      break;
    case T_CreateSeqStmt:
      AddNewRelation(scope, As<CreateSeqStmt>(node)->sequence,
                     As<CreateSeqStmt>(node)->if_not_exists);
      break;
    case T_CompositeTypeStmt:
      AddNewRelation(scope, As<CompositeTypeStmt>(node)->typevar);
      break;
    case T_AlterTableStmt:
      AddAlterTable(scope, As<AlterTableStmt>(node));
      break;
    case T_AlterSeqStmt:
      AddAlterSequence(scope, As<AlterSeqStmt>(node));
      break;
    case T_RefreshMatViewStmt:
      AddRelation(scope, As<RefreshMatViewStmt>(node)->relation, NoLock);
      break;
    case T_IndexStmt:
      AddRelation(scope, As<IndexStmt>(node)->relation, ShareLock);
      break;
    case T_CreateTrigStmt:
      if (!capture_trigger::IsOurs(As<CreateTrigStmt>(node)->trigname)) {
        AddRelation(scope, As<CreateTrigStmt>(node)->relation, ShareRowExclusiveLock);
      }
      break;
    case T_RuleStmt:
      AddRelation(scope, As<RuleStmt>(node)->relation, AccessExclusiveLock);
      break;
    case T_CreatePolicyStmt:
      AddRelation(scope, As<CreatePolicyStmt>(node)->table, AccessExclusiveLock);
      break;
    case T_AlterPolicyStmt:
      AddRelation(scope, As<AlterPolicyStmt>(node)->table, AccessExclusiveLock);
      break;
    case T_CreateStatsStmt:
      if (Node* from = As<Node>(linitial(As<CreateStatsStmt>(node)->relations));
          IsA(from, RangeVar)) {
        AddRelation(scope, As<RangeVar>(from), NoLock);
      }
      break;
    default:
      return false;
  }
  return true;
}

// Of the object that the statement creates, other than a relation.
List* NewName(Node* node) {
  switch (nodeTag(node)) {
    case T_CreateFunctionStmt:
      return As<CreateFunctionStmt>(node)->funcname;
    case T_CreateEnumStmt:
      return As<CreateEnumStmt>(node)->typeName;
    case T_CreateRangeStmt:
      return As<CreateRangeStmt>(node)->typeName;
    case T_CreateDomainStmt:
      return As<CreateDomainStmt>(node)->domainname;
    case T_DefineStmt:
      return As<DefineStmt>(node)->defnames;
    case T_CreateOpClassStmt:
      return As<CreateOpClassStmt>(node)->opclassname;
    case T_CreateOpFamilyStmt:
      return As<CreateOpFamilyStmt>(node)->opfamilyname;
    case T_CreateConversionStmt:
      return As<CreateConversionStmt>(node)->conversion_name;
    default:
      return NIL;
  }
}

// Statements that alter one kind of object, other than a relation.
bool AddAlterObject(Scope& scope, Node* node) {
  auto add = [&](ObjectType type, void* object, LOCKMODE lock = NoLock) {
    AddObject(scope, type, As<Node>(object), lock);
    return true;
  };
  switch (nodeTag(node)) {
    case T_AlterEnumStmt:  // rows in transit carry labels, so only a new one is harmless
      return add(OBJECT_TYPE, As<AlterEnumStmt>(node)->typeName,
                 As<AlterEnumStmt>(node)->oldVal != nullptr ? ShareLock : NoLock);
    case T_AlterDomainStmt:
      return add(OBJECT_TYPE, As<AlterDomainStmt>(node)->typeName, ShareLock);
    case T_AlterTypeStmt:
      return add(OBJECT_TYPE, As<AlterTypeStmt>(node)->typeName);
    case T_AlterFunctionStmt:
      return add(As<AlterFunctionStmt>(node)->objtype, As<AlterFunctionStmt>(node)->func);
    case T_AlterOperatorStmt:
      return add(OBJECT_OPERATOR, As<AlterOperatorStmt>(node)->opername);
    case T_AlterOpFamilyStmt:
      return add(OBJECT_OPFAMILY, lcons(makeString(As<AlterOpFamilyStmt>(node)->amname),
                                        list_copy(As<AlterOpFamilyStmt>(node)->opfamilyname)));
    case T_AlterStatsStmt:
      return add(OBJECT_STATISTIC_EXT, As<AlterStatsStmt>(node)->defnames);
    case T_AlterTSDictionaryStmt:
      return add(OBJECT_TSDICTIONARY, As<AlterTSDictionaryStmt>(node)->dictname);
    case T_AlterTSConfigurationStmt:
      return add(OBJECT_TSCONFIGURATION, As<AlterTSConfigurationStmt>(node)->cfgname);
    case T_AlterExtensionStmt:
      return add(OBJECT_EXTENSION, makeString(As<AlterExtensionStmt>(node)->extname));
    case T_CreateCastStmt:
      return add(OBJECT_CAST, list_make2(As<CreateCastStmt>(node)->sourcetype,
                                         As<CreateCastStmt>(node)->targettype));
    case T_CommentStmt:
      return add(As<CommentStmt>(node)->objtype, As<CommentStmt>(node)->object);
    case T_SecLabelStmt:
      return add(As<SecLabelStmt>(node)->objtype, As<SecLabelStmt>(node)->object);
    default:
      return false;
  }
}

void AddOtherStatement(Scope& scope, Node* node) {
  if (IsA(node, DropStmt)) {
    AddDrop(scope, As<DropStmt>(node));
  } else if (IsA(node, RenameStmt)) {
    AddRename(scope, As<RenameStmt>(node));
  } else if (IsA(node, AlterObjectSchemaStmt)) {
    AddSetSchema(scope, As<AlterObjectSchemaStmt>(node));
  } else if (IsA(node, AlterOwnerStmt)) {
    const auto* alter = As<AlterOwnerStmt>(node);
    AddRelationOrObject(scope, alter->objectType, alter->relation, alter->object, NoLock);
  } else if (IsA(node, AlterObjectDependsStmt)) {
    const auto* alter = As<AlterObjectDependsStmt>(node);
    AddRelationOrObject(scope, alter->objectType, alter->relation, alter->object,
                        AccessExclusiveLock);
  } else if (IsA(node, GrantStmt)) {
    AddGrant(scope, As<GrantStmt>(node));
  } else if (IsA(node, AlterDefaultPrivilegesStmt)) {
    AddDefaultPrivileges(scope, As<AlterDefaultPrivilegesStmt>(node));
  } else if (IsA(node, CreateExtensionStmt)) {
    AddCreateExtension(scope, As<CreateExtensionStmt>(node));
  } else if (IsA(node, ExplainStmt)) {
    CheckExplain(As<ExplainStmt>(node));
  }
}

}  // namespace

Scope ScopeOf(Node* statement) {
  Scope scope;
  if (List* name = NewName(statement)) {
    AddNewObject(scope, name);
  } else if (!AddRelationStatement(scope, statement) && !AddAlterObject(scope, statement)) {
    AddOtherStatement(scope, statement);
  }
  if (scope.shared && scope.local) {
    Refuse("a statement cannot name both replicated objects and objects of this site alone",
           "Use a separate statement for each kind.");
  }
  return scope;
}

}  // namespace pgquorum::hooks::replicated_ddl
