#include "extension/replication/ddl_targets.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/index.h"
#include "catalog/namespace.h"
#include "catalog/objectaddress.h"
#include "catalog/partition.h"
#include "catalog/pg_class.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_type.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "parser/parse_type.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
}

#include "extension/replication/ddl_classes.h"
#include "extension/replication/replicated_ddl.h"
#include "pgcommon/ask.h"
#include "pgcommon/compat.h"
#include "pgcommon/extension_presence.h"
#include "pgcommon/guc.h"
#include "pgcommon/internal_function.h"
#include "pgcommon/internal_table.h"

namespace pgquorum::replication::server::schema_changes {

namespace {

bool IsShared(Oid schema) {
  const char* name = get_namespace_name(schema);
  return name != nullptr && IsReplicatedSchema(name);
}

Oid TableOf(Oid relation) {
  char kind = get_rel_relkind(relation);
  bool is_index = kind == RELKIND_INDEX || kind == RELKIND_PARTITIONED_INDEX;
  return is_index ? IndexGetRelation(relation, true) : relation;
}

// The server refuses the statements of others, who must not be able to stop the table's writers.
bool MayLock(Oid table) {
  return compat::OwnsRelation(table) ||
         pg_class_aclcheck(table, GetUserId(), ACL_TRIGGER) == ACLCHECK_OK ||
         pg_class_aclcheck(table, GetUserId(), ACL_REFERENCES) == ACLCHECK_OK ||
         pg_attribute_aclcheck_all(table, GetUserId(), ACL_REFERENCES, ACLMASK_ANY) == ACLCHECK_OK;
}

void Lock(Scope& scope, Oid relation, LOCKMODE lock) {
  Oid root = ReplicatedRoot(relation);
  if (OidIsValid(root) && lock >= ShareLock && MayLock(TableOf(relation))) {
    List*& tables = lock == AccessExclusiveLock ? scope.exclusive : scope.blocked;
    tables = list_append_unique_oid(tables, root);
  }
}

void Note(Scope& scope, bool shared) {
  (shared ? scope.shared : scope.local) = true;
}

// A type is part of the rows of the tables that use it, in whichever schema it is. Outside of
// replicated schemas, dropping it stays local, and is refused if that takes a column along.
void AddType(Scope& scope, Oid type, Oid schema, LOCKMODE lock) {
  const char* question =
      psprintf("SELECT 1 FROM pgquorum_internal.dependent_tables('{%u,%u}')", TypeRelationId, type);
  Note(scope, IsShared(schema) || (!scope.drops && pg::AskAsSuperuser(question) != nullptr));
  if (lock >= ShareLock && compat::OwnsType(type)) {
    scope.objects = lappend_oid(lappend_oid(scope.objects, TypeRelationId), type);
  }
}

// Not by a query: the extension may be newer than the transaction's snapshot.
Oid SchemaOfExtension(Oid extension) {
  Relation catalog = table_open(ExtensionRelationId, AccessShareLock);
  HeapTuple row = get_catalog_object_by_oid(catalog, Anum_pg_extension_oid, extension);
  table_close(catalog, AccessShareLock);
  return row == nullptr ? InvalidOid
                        : reinterpret_cast<Form_pg_extension>(GETSTRUCT(row))->extnamespace;
}

// Whether all sites have a table of a replicated schema, although each has its own rows.
bool HasSharedDefinition(Oid table) {
  return pg::HasInternalRow("unlogged_table", F_OIDEQ, ObjectIdGetDatum(table)) ||
         OidIsValid(getExtensionOfObject(RelationRelationId, table));
}

bool ReplicatesSchemas() {
  return pg::HasInternalRow("replicated_schema") || pg::HasInternalRow("replicates_new_schemas");
}

// One in pg_catalog belongs to the whole database.
bool IsSharedExtension(Oid extension, Oid schema) {
  if (extension == get_extension_oid("pgquorum", false)) {  // each site updates it by itself
    return false;
  }
  return schema == PG_CATALOG_NAMESPACE ? ReplicatesSchemas() : IsShared(schema);
}

Oid SchemaOf(ObjectType type, const ObjectAddress& address) {
  if (type == OBJECT_EXTENSION) {
    return SchemaOfExtension(address.objectId);
  }
  return type == OBJECT_SCHEMA ? address.objectId : get_object_namespace(&address);
}

bool HasTemporarySchema() {
  return OidIsValid(LookupNamespaceNoError("pg_temp"));
}

bool EndsWithSession(Oid catalog, Oid object) {
  return object >= FirstNormalObjectId && HasTemporarySchema() &&
         OidIsValid(pg::FindInternalFunction("temporary_objects", 0)) &&
         pg::AskAsSuperuser(psprintf("SELECT 1 FROM pgquorum_internal.temporary_objects()"
                                     " WHERE (catalog, object) OPERATOR(pg_catalog.=) ('%u', '%u')",
                                     catalog, object)) != nullptr;
}

void AddNamedObject(Scope& scope, ObjectType type, Node* object, LOCKMODE lock) {
  bool is_type = type == OBJECT_TYPE || type == OBJECT_DOMAIN;
  if (is_type && IsA(object, List)) {
    object = reinterpret_cast<Node*>(makeTypeNameFromNameList(castNode(List, object)));
  }
  Relation none = nullptr;
  ObjectAddress address = get_object_address(type, object, &none, AccessShareLock, true);
  if (!OidIsValid(address.objectId)) {
    return;
  }
  if (EndsWithSession(address.classId, address.objectId)) {
    scope.local = true;
    return;
  }
  Oid schema = SchemaOf(type, address);
  if (is_type) {
    AddType(scope, address.objectId, schema, lock);
    return;
  }
  bool shared =
      type == OBJECT_EXTENSION ? IsSharedExtension(address.objectId, schema) : IsShared(schema);
  Note(scope, shared);
  if (shared && lock >= ShareLock) {
    if (!compat::OwnsSchema(schema)) {
      check_object_ownership(GetUserId(), type, address, object, nullptr);
    }
    scope.objects = lappend_oid(lappend_oid(scope.objects, address.classId), address.objectId);
  }
}

bool Exists(ObjectType type, Node* object) {
  Relation none = nullptr;
  return OidIsValid(get_object_address(type, object, &none, AccessShareLock, true).objectId);
}

// A cast belongs to no schema. It is shared if one of its types is, or belongs to the database if
// both are PostgreSQL's.
void AddCast(Scope& scope, List* types) {
  Scope ends;
  bool built_in = true;
  ListCell* cell = nullptr;
  foreach (cell, types) {
    const Oid type = LookupTypeNameOid(nullptr, lfirst_node(TypeName, cell), true);
    if (!OidIsValid(type)) {
      return;
    }
    if (type >= FirstNormalObjectId) {
      built_in = false;
      AddNamedObject(ends, OBJECT_TYPE, static_cast<Node*>(lfirst(cell)), NoLock);
    }
  }
  Note(scope, built_in ? ReplicatesSchemas() : ends.shared);
}

}  // namespace

bool IsInGroup() {
  return pg::HasInternalRow("replication_group");
}

bool IsInGroupFor(Node* statement) {
  AcceptInvalidationMessages();  // the transaction may have been idle since before the extension
  if (pg::LookForExtension() != pg::Presence::kPresent) {
    return false;
  }
  const bool may_join = guc::replication_databases[0] != '\0';
  const Oid group = may_join && command_tag_event_trigger_ok(CreateCommandTag(statement))
                        ? pg::FindInternalTable("replication_group")
                        : InvalidOid;
  if (OidIsValid(group)) {
    LockRelationOid(group, RowExclusiveLock);
  }
  const bool in_group = IsInGroup();
  if (OidIsValid(group) && in_group) {
    UnlockRelationOid(group, RowExclusiveLock);
  }
  return in_group;
}

bool HasMigrationFunctions() {
  return OidIsValid(pg::FindInternalTable("ddl_table"));
}

bool IsReplicatedSchema(const char* name) {
  NameData key;
  namestrcpy(&key, name);
  return pg::HasInternalRow("replicated_schema", F_NAMEEQ, NameGetDatum(&key));
}

Oid ReplicatedRoot(Oid relation) {
  Oid table = TableOf(relation);
  if (!OidIsValid(table) || !hooks::replicated_ddl::IsReplicated(table)) {
    return InvalidOid;
  }
  List* ancestors = get_rel_relispartition(table) ? get_partition_ancestors(table) : NIL;
  return ancestors == NIL ? table : llast_oid(ancestors);
}

void AddSchema(Scope& scope, Oid schema) {
  if (OidIsValid(schema)) {
    Note(scope, IsShared(schema));
  }
}

void AddDatabase(Scope& scope) {
  Note(scope, ReplicatesSchemas());
}

void AddNewSchema(Scope& scope, const char* name) {
  bool shared = ReplicatesSchemas();
  if (shared && !OidIsValid(pg::FindInternalTable("replicates_new_schemas"))) {
    ereport(WARNING, (errmsg("schema \"%s\" is created at this site only", name),
                      errhint("Run ALTER EXTENSION pgquorum UPDATE at every site.")));
    shared = false;
  }
  const char* question = psprintf("SELECT 1 WHERE pgquorum_internal.new_schema_is_shared(%s)",
                                  quote_literal_cstr(name));
  Note(scope, shared && pg::AskAsSuperuser(question) != nullptr);
}

void AddExtensionIn(Scope& scope, Oid schema) {
  Note(scope, IsSharedExtension(InvalidOid, schema));
}

void AddNewRelation(Scope& scope, const RangeVar* name) {
  if (name->relpersistence == RELPERSISTENCE_TEMP) {
    scope.local = true;
  } else {
    AddSchema(scope, RangeVarGetCreationNamespace(name));
  }
}

void AddNewObject(Scope& scope, List* name) {
  char* last = nullptr;
  AddSchema(scope, QualifiedNameGetCreationNamespace(name, &last));
}

void AddRelation(Scope& scope, const RangeVar* name, LOCKMODE lock) {
  Oid relation = RangeVarGetRelid(name, NoLock, true);
  if (!OidIsValid(relation)) {
    return;
  }
  Oid schema = get_rel_namespace(relation);
  char kind = get_rel_relkind(TableOf(relation));
  Oid root = ReplicatedRoot(relation);
  if (kind == RELKIND_COMPOSITE_TYPE) {
    AddType(scope, get_rel_type_id(relation), schema, lock);
  } else if (kind == RELKIND_RELATION || kind == RELKIND_PARTITIONED_TABLE) {
    Note(scope, OidIsValid(root) ? IsShared(get_rel_namespace(root))
                                 : IsShared(schema) && HasSharedDefinition(TableOf(relation)));
  } else {
    Note(scope, IsShared(schema));
  }
  scope.table = OidIsValid(scope.table) ? scope.table : root;
  Lock(scope, relation, lock);
  ListCell* cell = nullptr;
  // The changes that reach a table's children take this lock.
  foreach (cell, lock == AccessExclusiveLock ? Inheritors(name) : NIL) {
    Lock(scope, lfirst_oid(cell), lock);
  }
}

void AddLock(Scope& scope, const RangeVar* name, LOCKMODE lock) {
  Lock(scope, RangeVarGetRelid(name, NoLock, true), lock);
}

void AddDependents(Scope& scope, const RangeVar* name) {
  Oid relation = RangeVarGetRelid(name, NoLock, true);
  if (OidIsValid(relation) && compat::OwnsRelation(relation)) {
    scope.objects = lappend_oid(lappend_oid(scope.objects, RelationRelationId), relation);
  }
}

void AddObject(Scope& scope, ObjectType type, Node* object, LOCKMODE lock) {
  switch (HomeOf(type)) {
    case ObjectHome::kRelation:
      AddRelation(scope,
                  IsA(object, RangeVar) ? castNode(RangeVar, object)
                                        : makeRangeVarFromNameList(castNode(List, object)),
                  lock);
      break;
    case ObjectHome::kPartOfRelation:
      if (List* names = castNode(List, object); list_length(names) > 1) {
        AddRelation(scope, makeRangeVarFromNameList(list_delete_last(list_copy(names))), lock);
      }
      break;
    case ObjectHome::kPartOfDomain: {
      // COMMENT names the domain and the constraint, RENAME the domain alone.
      auto* first = static_cast<Node*>(linitial(castNode(List, object)));
      AddNamedObject(scope, OBJECT_DOMAIN, IsA(first, TypeName) ? first : object, NoLock);
      break;
    }
    case ObjectHome::kSchema:
      AddNamedObject(scope, type, object, lock);
      break;
    case ObjectHome::kCast:
      if (!scope.drops || Exists(type, object)) {  // CREATE CAST names one too
        AddCast(scope, castNode(List, object));
      }
      break;
    case ObjectHome::kDatabase:
      if (Exists(type, object)) {
        AddDatabase(scope);
      }
      break;
    case ObjectHome::kSite:
      scope.local = true;
      break;
    case ObjectHome::kUnnamed:
      RefuseUnclassed();
  }
}

List* Inheritors(const RangeVar* name) {
  const Oid table = RangeVarGetRelid(name, NoLock, true);
  return name->inh && get_rel_relkind(table) == RELKIND_RELATION
             ? list_delete_first(find_all_inheritors(table, NoLock, nullptr))
             : NIL;
}

List* NamesBesideTemporary(const DropStmt* drop) {
  const ObjectType type = drop->removeType;
  if (list_length(drop->objects) == 1 ||
      (type != OBJECT_TABLE && type != OBJECT_VIEW && type != OBJECT_SEQUENCE)) {
    return drop->objects;
  }
  List* others = NIL;
  Scope scope;
  ListCell* cell = nullptr;
  foreach (cell, drop->objects) {
    const RangeVar* name = makeRangeVarFromNameList(lfirst_node(List, cell));
    if (!isTempNamespace(get_rel_namespace(RangeVarGetRelid(name, NoLock, true)))) {
      others = lappend(others, lfirst(cell));
      AddRelation(scope, name, NoLock);
    }
  }
  return scope.shared ? others : drop->objects;
}

DefElem* LastOption(List* options, const char* name) {
  DefElem* last = nullptr;
  ListCell* cell = nullptr;
  foreach (cell, options) {
    if (strcmp(lfirst_node(DefElem, cell)->defname, name) == 0) {
      last = lfirst_node(DefElem, cell);
    }
  }
  return last;
}

void Refuse(const char* message, const char* hint) {
  ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED), errmsg_internal("%s", message),
                  errhint("%s", hint)));
  pg_unreachable();
}

void RefuseUnclassed() {
  Refuse("this kind of statement is not supported in a replication group",
         "Run it with system.replicate_ddl(), or after SET pgquorum.replicate_ddl = off.");
}

void RefuseDropOfOwnSchema(const char* name) {
  Oid schema = get_namespace_oid(name, true);
  if (SchemaOfExtension(get_extension_oid("pgquorum", false)) == schema) {
    ereport(ERROR, (errcode(ERRCODE_DEPENDENT_OBJECTS_STILL_EXIST),
                    errmsg("cannot drop schema \"%s\" because extension pgquorum is in it", name),
                    errhint("Drop the objects of the schema instead.")));
  }
}

bool IsTemporaryType(const TypeName* name) {
  return name != nullptr && !name->pct_type && HasTemporarySchema() &&
         EndsWithSession(TypeRelationId, LookupTypeNameOid(nullptr, name, true));
}

bool IsSpreadSequence(const RangeVar* name) {
  return pg::HasInternalRow("replicated_sequence", F_OIDEQ,
                            ObjectIdGetDatum(RangeVarGetRelid(name, NoLock, true)));
}

}  // namespace pgquorum::replication::server::schema_changes
