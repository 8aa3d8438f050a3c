#include "extension/replication/ddl_scope.h"

extern "C" {
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "commands/defrem.h"
#include "commands/extension.h"
#include "nodes/parsenodes.h"
#include "parser/analyze.h"
#include "parser/parse_relation.h"
#include "utils/acl.h"
#include "utils/lsyscache.h"
}

#include "extension/guards/trigger_names.h"
#include "extension/replication/ddl_alter_table.h"
#include "extension/replication/ddl_targets.h"

namespace pgquorum::replication::server::schema_changes {

namespace {

template <typename T>
T* As(void* node) {
  return static_cast<T*>(node);
}

void AddCreateTable(Scope& scope, const CreateStmt* create) {
  if (create->partbound == nullptr || create->relation->relpersistence == RELPERSISTENCE_TEMP) {
    AddNewRelation(scope, create->relation);
  } else {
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
    scope.local = !scope.shared;
  }
}

// The sites share the sequence of a replicated table, in whichever schema it is.
void AddRelationOrSequence(Scope& scope, const RangeVar* name, LOCKMODE lock) {
  AddRelation(scope, name, lock);
  if (scope.local && IsSpreadSequence(name)) {
    scope = {.shared = true};
  }
}

// The server marks the index for the next CLUSTER. Without a new mark, it is only maintenance.
void AddCluster(Scope& scope, const ClusterStmt* cluster) {
  const Oid table = cluster->indexname == nullptr
                        ? InvalidOid
                        : RangeVarGetRelid(cluster->relation, NoLock, true);
  const Oid index = OidIsValid(table)
                        ? get_relname_relid(cluster->indexname, get_rel_namespace(table))
                        : InvalidOid;
  if (get_rel_relkind(index) == RELKIND_INDEX && !get_index_isclustered(index)) {
    AddRelation(scope, cluster->relation, AccessExclusiveLock);
  } else {
    scope.local = true;
  }
}

void AddCreateSchema(Scope& scope, Node* node) {
  if (OidIsValid(get_namespace_oid(NewSchemaName(node), true))) {
    return;
  }
  AddNewSchema(scope, NewSchemaName(node));
  ListCell* cell = nullptr;
  foreach (cell, As<CreateSchemaStmt>(node)->schemaElts) {
    auto* element = As<Node>(lfirst(cell));
    ListCell* part = nullptr;
    foreach (part, IsA(element, CreateStmt) ? As<CreateStmt>(element)->tableElts : NIL) {
      AddReferences(scope, As<Node>(lfirst(part)));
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
  foreach (cell, NamesBesideTemporary(drop)) {
    auto* object = As<Node>(lfirst(cell));
    if (type == OBJECT_TRIGGER && guards::IsOwnTrigger(strVal(llast(As<List>(object))))) {
      scope.local = true;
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
    // Rows in transit bear the names of its tables.
    AddObject(scope, OBJECT_SCHEMA, As<Node>(makeString(rename->subname)), ShareLock);
  } else if (rename->relation != nullptr) {
    // ALTER INDEX stops no reader or writer, unless it names a table.
    const char kind = get_rel_relkind(RangeVarGetRelid(rename->relation, NoLock, true));
    const bool is_index = rename->renameType == OBJECT_INDEX &&
                          (kind == RELKIND_INDEX || kind == RELKIND_PARTITIONED_INDEX);
    AddRelationOrSequence(scope, rename->relation, is_index ? NoLock : AccessExclusiveLock);
  } else {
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

// Without IN SCHEMA they hold for replicated schemas too.
void AddDefaultPrivileges(Scope& scope, const AlterDefaultPrivilegesStmt* alter) {
  const DefElem* schemas = LastOption(alter->options, "schemas");
  if (schemas == nullptr) {
    AddDatabase(scope);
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
  if (DefElem* schema = LastOption(create->options, "schema")) {
    AddExtensionIn(scope, get_namespace_oid(defGetString(schema), true));
  } else if (List* path = fetch_search_path(false)) {
    AddExtensionIn(scope, linitial_oid(path));
  } else {
    AddDatabase(scope);
  }
}

bool AddRelationStatement(Scope& scope, Node* node) {
  switch (nodeTag(node)) {
    case T_CreateStmt:
    case T_CreateForeignTableStmt:  // begins with a CreateStmt
      AddCreateTable(scope, As<CreateStmt>(node));
      break;
    case T_CreateTableAsStmt:
      AddNewRelation(scope, As<CreateTableAsStmt>(node)->into->rel);
      break;
    case T_ViewStmt:
      AddView(scope, As<ViewStmt>(node));
      break;
    case T_CreateSeqStmt:
      AddNewRelation(scope, As<CreateSeqStmt>(node)->sequence);
      break;
    case T_CompositeTypeStmt:
      AddNewRelation(scope, As<CompositeTypeStmt>(node)->typevar);
      break;
    case T_AlterTableStmt:
      AddAlterTable(scope, As<AlterTableStmt>(node));
      break;
    case T_AlterSeqStmt:
      AddRelationOrSequence(scope, As<AlterSeqStmt>(node)->sequence, NoLock);
      break;
    case T_ClusterStmt:
      AddCluster(scope, As<ClusterStmt>(node));
      break;
    case T_RefreshMatViewStmt:
      AddRelation(scope, As<RefreshMatViewStmt>(node)->relation, NoLock);
      break;
    case T_IndexStmt:
      AddRelation(scope, As<IndexStmt>(node)->relation, ShareLock);
      break;
    case T_CreateTrigStmt:
      if (guards::IsOwnTrigger(As<CreateTrigStmt>(node)->trigname)) {
        scope.local = true;
      } else {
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

// The new object then ends with the session, in whichever schema it is.
bool BuildsOnTemporaryType(Node* node) {
  if (!IsA(node, CreateFunctionStmt)) {
    return IsA(node, CreateDomainStmt) && IsTemporaryType(As<CreateDomainStmt>(node)->typeName);
  }
  bool temporary = IsTemporaryType(As<CreateFunctionStmt>(node)->returnType);
  ListCell* cell = nullptr;
  foreach (cell, As<CreateFunctionStmt>(node)->parameters) {
    temporary = temporary || IsTemporaryType(lfirst_node(FunctionParameter, cell)->argType);
  }
  return temporary;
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
    case T_AlterExtensionContentsStmt:
      return add(OBJECT_EXTENSION, makeString(As<AlterExtensionContentsStmt>(node)->extname));
    case T_ImportForeignSchemaStmt:
      return add(OBJECT_SCHEMA, makeString(As<ImportForeignSchemaStmt>(node)->local_schema));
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
  } else if (IsA(node, CreateSchemaStmt)) {
    AddCreateSchema(scope, node);
  } else if (IsA(node, CreateAmStmt) || IsA(node, CreatePLangStmt) ||
             IsA(node, CreateTransformStmt)) {
    AddDatabase(scope);
  } else if (IsA(node, AlterCollationStmt) || IsA(node, AlterTableMoveAllStmt)) {
    scope.local = true;  // about this server's collation library, or its tablespaces
  } else {
    RefuseUnclassed();
  }
}

}  // namespace

const char* NewSchemaName(Node* statement) {
  if (IsA(statement, CreateSchemaStmt)) {
    const auto* create = As<CreateSchemaStmt>(statement);
    return create->schemaname != nullptr ? create->schemaname : get_rolespec_name(create->authrole);
  }
  return IsA(statement, RenameStmt) && As<RenameStmt>(statement)->renameType == OBJECT_SCHEMA
             ? As<RenameStmt>(statement)->newname
             : nullptr;
}

Scope ScopeOf(Node* statement) {
  Scope scope;
  if (BuildsOnTemporaryType(statement)) {
    scope.local = true;
  } else if (List* name = NewName(statement)) {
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

}  // namespace pgquorum::replication::server::schema_changes
