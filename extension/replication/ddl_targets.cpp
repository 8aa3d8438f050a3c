#include "extension/replication/ddl_targets.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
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
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
}

#include "extension/replication/replicated_ddl.h"
#include "pgcommon/ask.h"
#include "pgcommon/compat.h"
#include "pgcommon/extension_presence.h"
#include "pgcommon/guc.h"

namespace pgquorum::hooks::replicated_ddl {

namespace {

// Only where the extension is installed: elsewhere the schema would be a user's.
Oid InternalTable(const char* name) {
  Oid schema = get_namespace_oid("pgquorum_internal", true);
  return OidIsValid(schema) ? get_relname_relid(name, schema) : InvalidOid;
}

// Whether an internal table has a row; with `equal`, one with `value` in its first column.
bool HasRow(const char* name, RegProcedure equal = InvalidOid, Datum value = 0) {
  Oid id = InternalTable(name);
  if (!OidIsValid(id)) {
    return false;
  }
  ScanKeyData key;
  int keys = OidIsValid(equal) ? 1 : 0;
  if (keys > 0) {
    ScanKeyInit(&key, 1, BTEqualStrategyNumber, equal, value);
  }
  Relation table = table_open(id, AccessShareLock);
  Snapshot snapshot = RegisterSnapshot(GetLatestSnapshot());
  SysScanDesc scan = systable_beginscan(table, InvalidOid, false, snapshot, keys, &key);
  bool found = HeapTupleIsValid(systable_getnext(scan));
  systable_endscan(scan);
  UnregisterSnapshot(snapshot);
  table_close(table, AccessShareLock);
  return found;
}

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

bool IsRelation(ObjectType type) {
  return type == OBJECT_TABLE || type == OBJECT_INDEX || type == OBJECT_SEQUENCE ||
         type == OBJECT_VIEW || type == OBJECT_MATVIEW || type == OBJECT_FOREIGN_TABLE;
}

bool IsPartOfRelation(ObjectType type) {
  return type == OBJECT_COLUMN || type == OBJECT_TABCONSTRAINT || type == OBJECT_TRIGGER ||
         type == OBJECT_RULE || type == OBJECT_POLICY;
}

bool IsInSchema(ObjectType type) {
  switch (type) {
    case OBJECT_AGGREGATE:
    case OBJECT_COLLATION:
    case OBJECT_CONVERSION:
    case OBJECT_DOMAIN:
    case OBJECT_FUNCTION:
    case OBJECT_OPCLASS:
    case OBJECT_OPERATOR:
    case OBJECT_OPFAMILY:
    case OBJECT_PROCEDURE:
    case OBJECT_ROUTINE:
    case OBJECT_STATISTIC_EXT:
    case OBJECT_TSCONFIGURATION:
    case OBJECT_TSDICTIONARY:
    case OBJECT_TSPARSER:
    case OBJECT_TSTEMPLATE:
    case OBJECT_TYPE:
      return true;
    default:
      return false;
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

Oid SchemaOf(ObjectType type, const ObjectAddress& address) {
  if (type == OBJECT_EXTENSION) {  // each site updates pgquorum by itself
    bool own = address.objectId == get_extension_oid("pgquorum", false);
    return own ? InvalidOid : SchemaOfExtension(address.objectId);
  }
  return type == OBJECT_SCHEMA ? address.objectId : get_object_namespace(&address);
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
  Oid schema = SchemaOf(type, address);
  if (is_type) {
    AddType(scope, address.objectId, schema, lock);
    return;
  }
  bool shared = IsShared(schema);
  Note(scope, shared);
  if (shared && lock >= ShareLock) {
    if (!compat::OwnsSchema(schema)) {
      check_object_ownership(GetUserId(), type, address, object, nullptr);
    }
    scope.objects = lappend_oid(lappend_oid(scope.objects, address.classId), address.objectId);
  }
}

// A cast belongs to no schema, and is shared if one of its types is.
void AddCast(Scope& scope, List* types) {
  Scope ends;
  ListCell* cell = nullptr;
  foreach (cell, types) {
    AddNamedObject(ends, OBJECT_TYPE, static_cast<Node*>(lfirst(cell)), NoLock);
  }
  Note(scope, ends.shared);
}

}  // namespace

bool IsInGroup() {
  return HasRow("replication_group");
}

bool IsInGroupFor(Node* statement) {
  AcceptInvalidationMessages();  // the transaction may have been idle since before the extension
  if (pg::LookForExtension() != pg::Presence::kPresent) {
    return false;
  }
  const bool may_join = guc::replication_databases[0] != '\0';
  const Oid group = may_join && command_tag_event_trigger_ok(CreateCommandTag(statement))
                        ? InternalTable("replication_group")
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
  return OidIsValid(InternalTable("ddl_table"));
}

bool HasReplicatedSchema() {
  return HasRow("replicated_schema");
}

bool IsReplicatedSchema(const char* name) {
  NameData key;
  namestrcpy(&key, name);
  return HasRow("replicated_schema", F_NAMEEQ, NameGetDatum(&key));
}

Oid ReplicatedRoot(Oid relation) {
  Oid table = TableOf(relation);
  if (!OidIsValid(table) || !IsReplicated(table)) {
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

void AddNewRelation(Scope& scope, const RangeVar* name, bool if_not_exists) {
  if (name->relpersistence == RELPERSISTENCE_TEMP) {
    scope.local = true;
    return;
  }
  Oid schema = RangeVarGetCreationNamespace(name);
  // Many applications send these whenever they start, also while a site is down.
  if (!if_not_exists || !OidIsValid(get_relname_relid(name->relname, schema))) {
    AddSchema(scope, schema);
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
    const bool unlogged = get_rel_persistence(TableOf(relation)) == RELPERSISTENCE_UNLOGGED;
    Note(scope,
         OidIsValid(root) ? IsShared(get_rel_namespace(root)) : unlogged && IsShared(schema));
  } else {
    Note(scope, IsShared(schema));
  }
  scope.table = OidIsValid(scope.table) ? scope.table : root;
  Lock(scope, relation, lock);
  ListCell* cell = nullptr;
  const bool recurses = name->inh && kind == RELKIND_RELATION && lock == AccessExclusiveLock;
  foreach (cell, recurses ? find_all_inheritors(relation, NoLock, nullptr) : NIL) {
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
  if (IsRelation(type)) {
    AddRelation(scope,
                IsA(object, RangeVar) ? castNode(RangeVar, object)
                                      : makeRangeVarFromNameList(castNode(List, object)),
                lock);
  } else if (IsPartOfRelation(type)) {
    List* names = castNode(List, object);
    if (list_length(names) > 1) {
      List* relation = list_truncate(list_copy(names), list_length(names) - 1);
      AddRelation(scope, makeRangeVarFromNameList(relation), lock);
    }
  } else if (type == OBJECT_DOMCONSTRAINT) {
    // COMMENT names the domain and the constraint, RENAME the domain alone.
    auto* first = static_cast<Node*>(linitial(castNode(List, object)));
    AddNamedObject(scope, OBJECT_DOMAIN, IsA(first, TypeName) ? first : object, NoLock);
  } else if (type == OBJECT_CAST) {
    AddCast(scope, castNode(List, object));
  } else if (IsInSchema(type) || type == OBJECT_SCHEMA || type == OBJECT_EXTENSION) {
    AddNamedObject(scope, type, object, lock);
  }
}

void RefuseDropOfOwnSchema(const char* name) {
  Oid schema = get_namespace_oid(name, true);
  if (SchemaOfExtension(get_extension_oid("pgquorum", false)) == schema) {
    ereport(ERROR, (errcode(ERRCODE_DEPENDENT_OBJECTS_STILL_EXIST),
                    errmsg("cannot drop schema \"%s\" because extension pgquorum is in it", name),
                    errhint("Drop the objects of the schema instead.")));
  }
}

bool IsSpreadSequence(const RangeVar* name) {
  return HasRow("replicated_sequence", F_OIDEQ,
                ObjectIdGetDatum(RangeVarGetRelid(name, NoLock, true)));
}

}  // namespace pgquorum::hooks::replicated_ddl
